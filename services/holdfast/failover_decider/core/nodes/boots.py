"""Which boot is the node. Another one than before is believed once the old one is surely over.

A machine can be copied, and its copy booted beside it, under the same name. So that another boot
beats proves nothing of the known one, which may only be silent for a moment. It is over when a
majority gave its lease away, to the new boot or to nobody, when a device or an operator says that
it is off, or when it said goodbye and left nothing running. Until then the newcomer gets nothing.
Where both were heard to live, the one proves nothing of the other ever after: then its silence is
that of any node.

A pulse may be late, too: repeated, or held back somewhere, and of a boot that is over. What is late
arrives singly or all at once; what beats arrives at the pace of its own clock.
"""

from holdfast.bus import subjects
from holdfast.failover_decider.core.messages import Reject
from holdfast.failover_decider.core.nodes import duplicates, proofs
from holdfast.failover_decider.core.nodes.silence import explains_silence
from holdfast.failover_decider.core.state import Newcomer, NodeView, Sighting, State
from holdfast.failover_decider.core.step import Step
from holdfast.ownership import OwnershipRecord
from holdfast.structs import replace
from holdfast.wire import MonitorPulse, RecoveryPulse, WatchdogExpired

NEXT = 0.75
"""Of the time between two pulses: what two of them are apart at least; pulses of several services
come in between."""
FURTHEST = 4
"""Times between two pulses that may lie between those that are compared, for some are lost."""


def believed(step: Step, view: NodeView, pulse: MonitorPulse | RecoveryPulse) -> NodeView | None:
    """The view that this pulse adds to, a fresh one for another boot; None: not believed so far."""
    if view.boot is None:
        view = _of_record(step.state, view, step.now)
    if pulse.boot == view.boot:
        return _beats_beside(step, view, pulse)
    steady, sighting = _paced(step, view.sighting, pulse)
    view = replace(view, sighting=sighting)
    newcomer = view.newcomer
    if newcomer is None or newcomer.boot != pulse.boot:
        if not steady:
            _reject(step, view, pulse)
            step.set_node(view)
            return None
        clock = view.clock + (step.now - view.heard) if view.clock > 0 else 0.0
        before = newcomer.waiting if newcomer is not None else 0.0
        newcomer = Newcomer(
            boot=pulse.boot,
            since=step.now,
            heard=step.now,
            clock=clock,
            waiting=before if before > view.heard else step.now,
        )
    free_at = newcomer.free_at or (step.now if _took_the_lease(view, pulse) else 0.0)
    machine = pulse.machine or newcomer.machine
    newcomer = replace(newcomer, heard=step.now, machine=machine, free_at=free_at)
    if _is_over(step, view, newcomer):
        return _reborn(step, view, newcomer)
    view = replace(view, newcomer=newcomer)
    if view.suspicion is not None and awaited(step.state, view, step.now):
        view = replace(view, suspicion=replace(view.suspicion, rebooting=step.now))
    step.set_node(view)
    return None


def awaited(state: State, view: NodeView, now: float) -> bool:
    """Whether a silent node seems to reboot: its new boot beats, and waits for the old lease."""
    newcomer = view.newcomer
    return (
        newcomer is not None
        and not newcomer.beside
        and now - newcomer.heard < state.timing.suspect_after
        and now - view.heard >= state.timing.suspect_after
    )


def recorded(step: Step, before: OwnershipRecord, record: OwnershipRecord) -> None:
    """A record of another leader names a boot of its owner that is not the one known here.

    What is known may be the past: the node is silent until it is heard again, in whichever boot.
    """
    owner, boot = record.owner, record.boot
    if (
        owner not in step.state.nodes
        or boot is None
        or (owner, boot) == (before.owner, before.boot)
    ):
        return
    view = step.node(owner)
    if view.boot not in (None, boot):
        step.set_node(unheard(view, boot, step.now))


def unheard(view: NodeView, boot: str, now: float) -> NodeView:
    """A node of which only a record tells, as of now."""
    failures = view.failures
    return NodeView(view.node, boot=boot, boot_since=now, heard=now, held=True, failures=failures)


def of_record(state: State, node: str) -> str | None:
    """The boot of a node that the latest record of what it owns names."""
    owned = [view for view in state.groups.values() if view.record.owner == node]
    latest = max(owned, key=lambda view: view.revision, default=None)
    return latest.record.boot if latest is not None else None


def in_step(passed: float, theirs: float, every: float) -> bool:
    """Whether two pulses arrived as far apart as they were sent, in seconds of either clock."""
    apart = NEXT * every <= theirs <= FURTHEST * every
    return apart and theirs / 2 <= passed <= theirs + every


def _of_record(state: State, view: NodeView, now: float) -> NodeView:
    """One that was never heard here, but owns something in the boot that a record names."""
    boot = of_record(state, view.node)
    return unheard(view, boot, now) if boot is not None else view


def _paced(
    step: Step, first: Sighting | None, pulse: MonitorPulse | RecoveryPulse
) -> tuple[bool, Sighting | None]:
    """Whether a boot beats, judged by this pulse and one before; and what to judge the next by."""
    every = step.state.timing.pulse_every
    passed = theirs = -1.0
    if first is not None and first.boot == pulse.boot:
        passed, theirs = step.now - first.heard, pulse.now - first.clock
    if 0 <= theirs < NEXT * every and passed < FURTHEST * every:
        return False, first
    seen = Sighting(boot=pulse.boot, clock=pulse.now, heard=step.now)
    return in_step(passed, theirs, every), seen


def _reject(step: Step, view: NodeView, pulse: MonitorPulse | RecoveryPulse) -> None:
    """A pulse of a boot that may be over, while the known one beats. Elsewhere it says nothing."""
    if view.clock > 0 and step.now - view.heard < step.state.timing.suspect_after:
        reason = f"a pulse of boot {pulse.boot}, while boot {view.boot} of {view.node} is alive"
        step.do(Reject(subjects.pulse(view.node), "stale", reason))


def _took_the_lease(view: NodeView, pulse: MonitorPulse | RecoveryPulse) -> bool:
    """Whether a majority gave the node's lease to this boot, after the known one had it."""
    before = view.recovery.term if view.recovery is not None else 0
    return isinstance(pulse, RecoveryPulse) and pulse.lease_valid and pulse.term > before


def _is_over(step: Step, view: NodeView, newcomer: Newcomer) -> bool:
    """Whether the known boot is over, so that the newcomer is the node."""
    silent = step.now - view.heard >= step.state.timing.suspect_after
    if not view.held:
        # It never had anything that it could lose.
        return view.boot is None or newcomer.free_at > 0 or silent
    if not silent:
        return False
    if proofs.is_off(view.proof) or explains_silence(step.state, view):
        return True
    if not newcomer.beside:
        return view.revoked is not None or newcomer.free_at > 0
    # It did not come after the known one, so the end of a lease does not say that a machine ended.
    return view.revoked is not None and isinstance(view.proof, WatchdogExpired)


def _reborn(step: Step, view: NodeView, newcomer: Newcomer) -> NodeView:
    duplicates.over(step, newcomer, view.node)
    proof = view.proof
    return NodeView(
        view.node,
        boot=newcomer.boot,
        boot_since=step.now,
        machine=newcomer.machine,
        failures=view.failures,
        off=proof.boot if proof is not None and proofs.is_off(proof) else "",
    )


def _beats_beside(step: Step, view: NodeView, pulse: MonitorPulse | RecoveryPulse) -> NodeView:
    """The known boot beats: if it does so at its own pace since another one came, both live."""
    newcomer = view.newcomer
    if newcomer is None or pulse.now <= newcomer.clock + step.state.timing.pulse_every:
        return view
    steady, again = _paced(step, newcomer.again, pulse)
    beside = step.now if steady else newcomer.beside
    holds = isinstance(pulse, RecoveryPulse) and pulse.lease_valid
    free_at = 0.0 if holds else newcomer.free_at
    newcomer = replace(newcomer, again=again, beside=beside, free_at=free_at)
    return replace(view, newcomer=newcomer)
