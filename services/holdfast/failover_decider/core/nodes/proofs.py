"""The kinds of proof that a node is off, what each proves, and when a device's `off` is one.

A device that is set to the wrong outlet reports `off` for a live node. So its answer is a proof
only once recovery and monitor have been silent for the suspicion time. A pulse sent after the
answer voids the proof and raises an alarm, and the device is distrusted. A pulse sent before it is
merely late.
"""

from holdfast.events.fields import Health, Layer, node_entity
from holdfast.events.health import HealthSignal
from holdfast.failover_decider.core.messages import FenceDone
from holdfast.failover_decider.core.nodes import device_checks
from holdfast.failover_decider.core.nodes.silence import silent_past_ttl
from holdfast.failover_decider.core.state import Cause, NodeView, ReportedOff, State, Suspicion
from holdfast.failover_decider.core.step import Step
from holdfast.ownership import OwnershipRecord, Phase
from holdfast.probes import ProbeName
from holdfast.structs import replace
from holdfast.timing import backoff
from holdfast.wire import (
    FencedOff,
    LeaseExpired,
    MonitorPulse,
    OperatorConfirmation,
    Proof,
    RecoveryPulse,
    WatchdogExpired,
)

_KINDS: dict[type[Proof], str] = {
    FencedOff: "fenced_off",
    WatchdogExpired: "watchdog_expired",
    OperatorConfirmation: "operator_word",
    LeaseExpired: "lease_expired",
}
ASK_AGAIN = 1.0
"""Seconds between two questions to a fence device for a node's status, within the ttl."""
POLL_AT_MOST = 10.0
"""What those seconds grow to after it, for nothing new was learnt: a host that somebody switches
off by hand is still noticed before he wonders, and a device is not asked all night long."""
MAX_BACKOFF = 60.0


def kind(proof: Proof) -> str:
    """Its name in the event log."""
    return _KINDS[type(proof)]


def stop_failed(record: OwnershipRecord) -> bool:
    """Whether a stop failed at the record's owner, in the record's boot."""
    fencing_for_it = record.phase == Phase.FENCING and bool(record.reason)
    return record.owner is not None and (record.phase == Phase.HELD or fencing_for_it)


def suffices(proof: Proof | None, record: OwnershipRecord, *, managed: bool = True) -> bool:
    """Whether a proof counts for a group. What a stop did not end does not end with the lease, nor
    does what is not `managed`: recovery says nothing of it, so it may not have stopped it."""
    ends_with_the_lease = managed and not stop_failed(record)
    return proof is not None and (ends_with_the_lease or not isinstance(proof, LeaseExpired))


def is_off(proof: Proof | None) -> bool:
    """Whether it says that the machine itself was off, so that nothing of that boot runs."""
    return isinstance(proof, FencedOff | OperatorConfirmation)


def detail(proof: Proof, ttl: float) -> str:
    """What the proof rests on, in words; `ttl` in seconds."""
    match proof:
        case FencedOff():
            return f"{', '.join(proof.devices) or proof.agent}: off"
        case WatchdogExpired():
            return (
                f"a majority has heard nothing from it for {ttl} s; {proof.timeout:g} s more have "
                "passed, after which its armed watchdog has reset it, even if recovery died late"
            )
        case OperatorConfirmation():
            return f"{proof.operator} confirms that it is off, signed by {proof.key}"
        case LeaseExpired():
            return (
                f"lease-only: a majority has heard nothing from it for {ttl} s, and assumes that "
                "it has stopped its groups"
            )


def pausing(state: State, suspicion: Suspicion, action: str, now: float) -> Suspicion:
    """A fence run proved nothing: the same again later, and later each time."""
    if action == "off":
        failures = suspicion.failures + 1
        pause = backoff(ASK_AGAIN, MAX_BACKOFF, failures)
        return replace(suspicion, failures=failures, next_fence=now + pause)
    polls = suspicion.polls + silent_past_ttl(state, suspicion, now)
    pause = backoff(ASK_AGAIN, POLL_AT_MOST, polls)
    return replace(suspicion, polls=polls, next_poll=now + pause)


def on_off(
    step: Step, view: NodeView, suspicion: Suspicion, done: FenceDone, finished: Cause
) -> None:
    """A device says `off`; `finished` is the event of it."""
    proof = FencedOff(
        node=done.node,
        boot=done.boot,
        agent=done.agent[:200],
        event=finished.cause,
        devices=list(done.devices),
    )
    # Early if anything: the pulse from which it is reckoned took its time to come here.
    clock = view.clock + (step.now - view.heard) if view.clock > 0 else 0.0
    off = ReportedOff(proof=proof, finished=finished, action=done.action, clock=clock)
    suspicion = replace(suspicion, fencing=None, reported_off=off)
    step.set_suspicion(view.node, suspicion)
    believe(step, step.node(view.node), suspicion)


def believe(step: Step, view: NodeView, suspicion: Suspicion) -> None:
    """Take the answer for a proof, if the node is silent."""
    off = suspicion.reported_off
    if off is None or step.now - view.heard < step.state.timing.suspect_after:
        return
    if device_checks.untrusted(step.state, off.proof):
        answer = (
            f"{off.action}: {', '.join(off.proof.devices)} said off while {view.node} was alive"
        )
        suspicion = replace(
            suspicion, reported_off=None, last_answer=f"{answer}, so it is not trusted"
        )
        step.set_suspicion(view.node, pausing(step.state, suspicion, off.action, step.now))
        return
    step.set_suspicion(view.node, replace(suspicion, proof=off.proof, proof_cause=off.finished))


def weighed(step: Step, view: NodeView, pulse: RecoveryPulse | MonitorPulse) -> NodeView:
    """The view once a pulse of this boot was held against what a device said of it."""
    suspicion = view.suspicion
    off = suspicion.reported_off if suspicion is not None else None
    if suspicion is None or off is None or pulse.now <= off.clock + step.state.timing.pulse_every:
        return view
    reason = f"the device says off, but {view.node} is alive: is it this node's plug?"
    device_checks.on_contradicted(step, off.proof)
    if not suspicion.contradicted:
        _alarm(step, view, off, reason)
    suspicion = replace(
        suspicion,
        reported_off=None,
        proof=None,
        proof_cause=None,
        contradicted=True,
        last_answer=f"{off.action}: {reason}",
    )
    suspicion = pausing(step.state, suspicion, off.action, step.now)
    # What a majority has taken away stays so; a question to it that is under way is dropped.
    counting = view.revocation if view.revoked is not None else None
    return replace(view, suspicion=suspicion, revocation=counting)


def _alarm(step: Step, view: NodeView, off: ReportedOff, reason: str) -> None:
    devices = ", ".join(off.proof.devices) or off.proof.agent
    step.emit(
        HealthSignal(
            layer=Layer.HARDWARE,
            node=view.node,
            observer=step.state.place,
            probe=ProbeName.FENCE,
            state=Health.FAILED,
            previous=Health.UNKNOWN,
            reason=f"{devices}: {reason}",
            instance=off.proof.boot,
        ),
        node_entity(view.node),
        off.finished,
    )
