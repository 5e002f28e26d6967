"""From suspicion to proof: when fence devices are asked, and what their answers are worth.

While a new boot of the node is heard, which waits for the old one's lease, no device is asked.

Four things prove that a boot of a node is over: fence devices that report `off`, an armed watchdog
(`watchdog.py`), an operator's confirmation (`requests/fence.py`), and, in a cluster configured
`lease-only`, a majority whose promises to it have run out. A time-out, an error or an `on` proves
nothing.
"""

from typing import Literal

from holdfast.events.fields import node_entity
from holdfast.events.ownership import FenceFinished, FenceStarted
from holdfast.failover_decider.core.messages import FenceDone, RunFence
from holdfast.failover_decider.core.nodes import boots, proofs, revoking, watchdog
from holdfast.failover_decider.core.nodes.liveness import must_act
from holdfast.failover_decider.core.nodes.proofs import pausing
from holdfast.failover_decider.core.nodes.restraint import restraint
from holdfast.failover_decider.core.state import Cause, Fencing, NodeView, State, Suspicion
from holdfast.failover_decider.core.step import Step
from holdfast.ownership import OwnershipRecord, Phase
from holdfast.structs import replace
from holdfast.wire import LeaseExpired, Proof

RUNS_PER_DEVICE = 3
"""Off, and two looks."""
STOP_FAILED = "a stop failed there, and there is no fence device to end what runs"


def on_tick(step: Step) -> None:
    """Ask, fence, revoke: whatever is due for each suspected node."""
    for view in step.state.nodes.values():
        suspicion, newcomer = view.suspicion, view.newcomer
        if suspicion is None or not must_act(step.state, view, step.now):
            continue
        if suspicion.proof is not None:
            if step.state.leading and view.revoked is None:
                revoking.of_dead(step, view, suspicion)
        elif newcomer is not None and boots.awaited(step.state, view, step.now):
            revoking.of_rebooted(step, view, newcomer)
        else:
            _seek_proof(step, view, suspicion)


def wanted_off(state: State, node: str) -> bool:
    """Whether a stored intent calls for this node to be fenced: I9, stored before it is done."""
    return bool(_to_be_fenced(state, node))


def _to_be_fenced(state: State, node: str) -> list[OwnershipRecord]:
    """The records that say so, of which this leader knows that they are the latest."""
    return [
        view.record
        for view in state.groups.values()
        if view.record.phase == Phase.FENCING
        and view.confirmed
        and view.writing is None
        and view.record.owner == node
        and view.record.boot == state.nodes[node].boot
    ]


def on_fence_done(step: Step, done: FenceDone) -> None:
    """A fence agent answered. Success is `off`, seen, of a node that is silent, too."""
    view = step.state.nodes[done.node]
    suspicion = view.suspicion
    if view.boot != done.boot or suspicion is None or suspicion.fencing is None:
        return
    if suspicion.fencing.action != done.action:
        return  # it was heard before, and what followed from it is under way
    finished = step.emit(
        FenceFinished(
            node=done.node,
            boot=done.boot,
            action=done.action,
            agent=done.agent,
            outcome=done.outcome,
            detail=done.detail,
            took=done.took,
            devices=list(done.devices),
        ),
        node_entity(done.node),
        suspicion.fencing.started,
    )
    if done.outcome == "off":
        proofs.on_off(step, view, suspicion, done, finished)
    else:
        answer = f"{done.action}: {done.detail}"
        suspicion = replace(suspicion, fencing=None, last_answer=answer)
        suspicion = pausing(step.state, suspicion, done.action, step.now)
        step.set_suspicion(done.node, suspicion)
        if (done.action, done.outcome) == ("off", "on"):
            watchdog.on_still_on(step, done.node)
    on_tick(step)


def stands(state: State, run: RunFence, now: float) -> bool:
    """Whether a fence order is still to be carried out: this boot, this leader, in time (I6)."""
    view = state.nodes[run.node]
    fencing = view.suspicion.fencing if view.suspicion else None
    ours = view.boot == run.boot and fencing is not None and fencing.action == run.action
    leads = run.action == "status" or (state.leading and state.leadership.valid(now))
    return ours and leads and now < run.not_after and not boots.awaited(state, view, now)


def _seek_proof(step: Step, view: NodeView, suspicion: Suspicion) -> None:
    state = step.state
    if suspicion.fencing is not None:
        return
    if suspicion.reported_off is not None:
        proofs.believe(step, view, suspicion)
        return
    devices = state.cluster.nodes[view.node].fence
    wanted = state.leading and wanted_off(state, view.node)
    if wanted and (suspicion.failures or not devices):
        proof = watchdog.expired(state, view, step.now)
        if proof is not None:
            _proven(step, view.node, suspicion, proof)
            return
    if devices:
        off = wanted and not restraint(state, view, step.now)
        if step.now >= (suspicion.next_fence if off else suspicion.next_poll):
            _run(step, view, suspicion, "off" if off else "status")
    elif wanted and not suspicion.recovery_only:
        _without_device(step, view, suspicion)


def _without_device(step: Step, view: NodeView, suspicion: Suspicion) -> None:
    """Silence alone is a proof only where the cluster file says so in words, and no stop failed."""
    lease_only = step.state.cluster.cluster.fencing == "lease-only"
    if lease_only and not all(map(proofs.stop_failed, _to_be_fenced(step.state, view.node))):
        assert view.boot is not None
        _proven(step, view.node, suspicion, LeaseExpired(node=view.node, boot=view.boot))
    elif not suspicion.failures:
        why = STOP_FAILED if lease_only else watchdog.unproven(step.state, view)
        unproven = replace(suspicion, failures=1, last_answer=why)
        step.set_suspicion(view.node, unproven)


def _proven(step: Step, node: str, suspicion: Suspicion, proof: Proof) -> None:
    step.set_suspicion(node, replace(suspicion, proof=proof, proof_cause=suspicion.cause))


def _run(
    step: Step, view: NodeView, suspicion: Suspicion, action: Literal["status", "off"]
) -> None:
    assert view.boot is not None
    assert suspicion.fencing is None, "one fence run per target"
    devices = step.state.cluster.nodes[view.node].fence
    agents = ", ".join(device.agent for device in devices)[:200]
    lasts = sum(device.timeout for device in devices) * RUNS_PER_DEVICE
    started = step.emit(
        FenceStarted(node=view.node, boot=view.boot, action=action, agent=agents, expires_in=lasts),
        node_entity(view.node),
        _cause(step.state, view, suspicion, action),
    )
    step.set_suspicion(
        view.node,
        replace(suspicion, fencing=Fencing(action=action, started=started)),
    )
    if action == "off":
        times = {**step.state.switched_off, view.node: step.now}
        step.state = replace(step.state, switched_off=times)
    step.do(RunFence(node=view.node, boot=view.boot, action=action, not_after=step.now + lasts))


def _cause(state: State, view: NodeView, suspicion: Suspicion, action: str) -> Cause:
    """`off` follows from the decision whose intent is stored; `status` from the suspicion."""
    if action == "off":
        for record in _to_be_fenced(state, view.node):
            if record.intent is not None:
                return Cause(record.intent.incident, record.intent.cause)
    return suspicion.cause
