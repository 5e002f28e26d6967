"""The phase `fencing`: the owner must be proven dead before the group starts elsewhere."""

from holdfast.failover_decider.core.moves.transitions import (
    changed,
    confirm,
    interrupt,
    owner_rebooted,
    start_or_hold,
)
from holdfast.failover_decider.core.moves.writing import cause_of, next_intent, refuse, write
from holdfast.failover_decider.core.nodes import fencing, proofs
from holdfast.failover_decider.core.nodes.liveness import ending
from holdfast.failover_decider.core.nodes.restraint import restraint
from holdfast.failover_decider.core.nodes.silence import stopped_with_it
from holdfast.failover_decider.core.placement.placement import alive
from holdfast.failover_decider.core.rules import failures, reboots, unmanaged
from holdfast.failover_decider.core.rules.verdicts import Refusal, owner_of
from holdfast.failover_decider.core.state import Cause, GroupView, NodeView, Suspicion
from holdfast.failover_decider.core.step import Step
from holdfast.ownership import Phase
from holdfast.rules import Rule
from holdfast.structs import replace


def await_proof(step: Step, view: GroupView) -> None:
    """Wait for the proof; then start elsewhere. Call it off if a node that was silent is back."""
    owner = owner_of(step.state, view)
    if reboots.rebooted(owner, view.record):
        owner_rebooted(step, view, owner, "fence")
    elif stopped_with_it(owner, view.record) and not proofs.stop_failed(view.record):
        start_or_hold(step, view, "fence")
    elif owner.revoked is not None and _is_out(owner, view):
        view = replace(view, done=_within(view, owner.revoked))
        step.set_group(view)
        start_or_hold(step, view, "fence")
    elif not view.confirmed:
        confirm(step, view)
    elif held := _held_back(step, owner):
        _wait(step, view, owner, Refusal(*held, cause_of(view)))
    elif owner.suspicion is not None and owner.suspicion.failures:
        reason = f"{owner.node} may be alive: {owner.suspicion.last_answer}"
        refuse(step, view, Refusal(Rule.FENCE_UNPROVEN, reason, cause_of(view)))
    elif unended := failures.recovery_silent(step.state, owner):
        refuse(step, view, Refusal(Rule.HANDS_SILENT, unended, cause_of(view)))
    elif view.record.reason and step.state.cluster.nodes[owner.node].fence:
        _fence_although_heard(step, view, owner)
    elif alive(step.state, owner, step.now):
        _call_off(step, view, owner)


def _is_out(owner: NodeView, view: GroupView) -> bool:
    managed = unmanaged.managed(owner, view.group)
    return proofs.suffices(owner.proof, view.record, managed=managed)


def _call_off(step: Step, view: GroupView, owner: NodeView) -> None:
    """The owner lives. Where a stop failed before it was silent, the group is held as it was.

    Of an order that its silence interrupted nobody knows whether it was taken: the group is emptied
    there, in the same epoch, and the move goes on. Only what merely ran there is left to it. A live
    migration repeats its order instead, whose reply tells where the guest is.
    """
    reason = f"{owner.node} is heard again, in the same boot"
    refuse(step, view, Refusal(Rule.OWNER_CAME_BACK, reason, cause_of(view)))
    view = step.group(view.group)
    if proofs.stop_failed(view.record):
        intent = next_intent(step, view, "fence")
        write(step, view, changed(view, phase=Phase.HELD, intent=intent))
    elif view.record.intent is not None and view.record.intent.live:
        phase = Phase.STARTING if view.record.intent.live == "arrived" else Phase.STOPPING
        interrupt(step, view, phase, "fence")
    elif view.record.intent is not None and view.record.intent.interrupted:
        intent = next_intent(step, view, "fence")
        write(step, view, changed(view, phase=Phase.STOPPING, intent=intent))
    else:
        write(step, view, changed(view, phase=Phase.ACTIVE, intent=None))


def _held_back(step: Step, owner: NodeView) -> tuple[Rule, str] | None:
    """Why the owner's fence devices are not told to switch it off; None if they are."""
    suspicion = owner.suspicion
    if suspicion is None or suspicion.proof is not None or ending(suspicion):
        return None
    devices = step.state.cluster.nodes[owner.node].fence
    return restraint(step.state, owner, step.now) if devices else None


def _wait(step: Step, view: GroupView, owner: NodeView, refusal: Refusal) -> None:
    """Where only a stop failed, the group is held again, so that a later stop there counts."""
    refuse(step, view, refusal)
    heard = step.now - owner.recovery_heard < step.state.timing.suspect_after
    if refusal.rule == Rule.NOTHING_TO_GAIN and heard and proofs.stop_failed(view.record):
        view = step.group(view.group)
        write(step, view, changed(view, phase=Phase.HELD, intent=next_intent(step, view, "fence")))


def _fence_although_heard(step: Step, view: GroupView, owner: NodeView) -> None:
    """A stop failed on a node that is well enough to talk: it is suspected for that alone."""
    if owner.suspicion is not None or owner.boot != view.record.boot:
        return
    after = cause_of(view)
    suspicion = Suspicion(cause=after, signal=after.cause, since=owner.heard, raised=step.now)
    step.set_suspicion(owner.node, suspicion)
    fencing.on_tick(step)


def _within(view: GroupView, cause: Cause) -> Cause:
    """An event about the node, as a cause within this group's incident."""
    return Cause(cause_of(view).incident, cause.cause)
