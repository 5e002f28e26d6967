"""Counts moves and failures, and quarantines a group or node that has too many.

Every decider counts from the records it sees, on its own clock, so a change of leader forgets
nothing. Only the quarantine itself is stored.
"""

from holdfast.events.fields import Health, Layer, node_entity
from holdfast.events.health import HealthSignal
from holdfast.events.ownership import MoveKind
from holdfast.events.policies import Scope
from holdfast.failover_decider.core import overrides
from holdfast.failover_decider.core.placement.placement import alive, marked
from holdfast.failover_decider.core.rules.verdicts import Refusal
from holdfast.failover_decider.core.state import Cause, Failure, GroupView, NodeView
from holdfast.failover_decider.core.step import Step
from holdfast.overrides import Mark
from holdfast.ownership import OwnershipRecord, Phase
from holdfast.probes import ProbeName
from holdfast.structs import replace

COUNTED = (MoveKind.START, MoveKind.RELOCATE, MoveKind.FAILBACK)
"""Moves that the group's own trouble, or its way back, caused; not those of operators or losses."""
KEPT = 100
SAME_WITHIN = 30.0
"""Seconds within which one loss of a node may show in the records of several groups."""


def quarantine_group(step: Step, view: GroupView, refusal: Refusal) -> None:
    """Store what a refusal says; it is called again until that is done."""
    lasts = step.state.cluster.groups[view.group].quarantine
    _quarantine(step, Scope.GROUP, view.group, refusal.reason, refusal.after, lasts)


def note(step: Step, before: OwnershipRecord, after: OwnershipRecord) -> None:
    """Count what a change of a record tells: a move that ended, a failure at the owner."""
    ended = after.phase == Phase.ACTIVE and before.phase == Phase.STARTING
    if (ended and _counts(before)) or _precaution_begins(before, after):
        view = step.group(after.group)
        step.set_group(replace(view, moved_at=(*view.moved_at, step.now)[-KEPT:]))
    what, group = _failure(before, after)
    if what and before.owner in step.state.nodes:
        node = step.node(before.owner)
        same = [f for f in node.failures if f.what == what and step.now - f.at < SAME_WITHIN]
        if not same:
            failures = (*node.failures, Failure(step.now, what, group))[-KEPT:]
            step.set_node(replace(node, failures=failures))


def _counts(starting: OwnershipRecord) -> bool:
    """A start counts only after a failure: not the first one, nor one after an ordered stop."""
    intent = starting.intent
    if intent is None or intent.kind not in COUNTED:
        return False
    if intent.kind != MoveKind.START:
        return True
    return starting.home is not None and bool(intent.unplanned or intent.failure or starting.rounds)


def _precaution_begins(before: OwnershipRecord, after: OwnershipRecord) -> bool:
    """Such a move counts when it begins, so one that is called off counts too."""
    begins = (before.phase, after.phase) == (Phase.ACTIVE, Phase.STOPPING)
    return begins and after.precaution is not None and after.precaution.boot == before.boot


def on_tick(step: Step) -> None:
    """Quarantine a node on which too much failed. Leaders only, and never the last good node."""
    if not step.state.records_loaded:
        return
    for view in step.state.nodes.values():
        policy = step.state.cluster.nodes[view.node]
        recent = _held_against(step, view)
        if len(recent) < policy.max_failures:
            continue
        if marked(step.state, "quarantine", Scope.NODE, view.node) or not overrides.ready(step):
            continue
        if any(_good(step, other) for other in step.state.nodes.values() if other is not view):
            text = ", ".join(dict.fromkeys(f.what for f in recent))
            reason = f"{len(recent)} failures within {policy.failures_window:.0f} s: {text}"
            signal = _signal(step, view, reason)
            _quarantine(step, Scope.NODE, view.node, reason, signal, policy.quarantine)


def _held_against(step: Step, view: NodeView) -> list[Failure]:
    """What speaks against the node itself. A group that fails counts once, for its scripts may be
    broken; and not at all if it failed on another node, too."""
    found: dict[object, Failure] = {}
    for failure in _recent(step, view):
        others = (_recent(step, other) for other in step.state.nodes.values() if other is not view)
        if not failure.group:
            found[failure] = failure
        elif not any(one.group == failure.group for failures in others for one in failures):
            found[failure.group] = failure
    return list(found.values())


def _recent(step: Step, view: NodeView) -> list[Failure]:
    window = step.state.cluster.nodes[view.node].failures_window
    return [failure for failure in view.failures if step.now - failure.at < window]


def _failure(before: OwnershipRecord, after: OwnershipRecord) -> tuple[str, str]:
    """What went wrong, if anything, and with which group, if it was not the node."""
    group = after.group
    match before.phase, after.phase:
        case Phase.ACTIVE, Phase.STARTING if after.intent and after.intent.kind == "switchover":
            return "", ""  # the node was shut down in order
        case Phase.ACTIVE, Phase.FENCING | Phase.STARTING:
            return "the node was lost", ""
        case Phase.ACTIVE, Phase.STOPPING if after.boot != before.boot:
            return "the node was lost", ""
        case Phase.ACTIVE, Phase.STOPPING if after.intent and after.intent.kind == "relocate":
            return f"{group} failed", group
        case Phase.STARTING, Phase.STOPPING if not after.ordered_down:
            return f"{group} did not start", group
        case Phase.STOPPING, Phase.FENCING | Phase.HELD if after.owner is not None:
            return f"{group} did not stop", group
    return "", ""


def _good(step: Step, view: NodeView) -> bool:
    free = marked(step.state, "quarantine", Scope.NODE, view.node) is None
    return free and alive(step.state, view, step.now)


def _signal(step: Step, view: NodeView, reason: str) -> Cause:
    return step.emit(
        HealthSignal(
            layer=Layer.HOST_OS,
            node=view.node,
            observer=step.state.place,
            probe=ProbeName.FAILURES,
            state=Health.DEGRADED,
            previous=Health.OK,
            reason=reason,
        ),
        node_entity(view.node),
    )


def _quarantine(
    step: Step, scope: Scope, name: str, reason: str, after: Cause, lasts: float | None
) -> None:
    if overrides.ready(step):
        overrides.put(
            step,
            Mark(
                kind="quarantine",
                scope=scope,
                name=name,
                reason=reason,
                id=after.cause,
                incident=after.incident,
                left=lasts,
            ),
        )
