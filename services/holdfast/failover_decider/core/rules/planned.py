"""Rules for a healthy group that the cluster file wants elsewhere, or disabled.

These moves are orderly, and are rolled back if the target fails.
"""

from datetime import datetime

from holdfast.config import ClusterFile
from holdfast.config.model import Group
from holdfast.config.window import parse, time_zone
from holdfast.events.ownership import MoveKind
from holdfast.events.policies import Scope
from holdfast.failover_decider.core.placement import constraints, layers
from holdfast.failover_decider.core.placement.placement import Choice, marked
from holdfast.failover_decider.core.rules import blockers, retry
from holdfast.failover_decider.core.rules.sound_hosts import recently_left
from holdfast.failover_decider.core.rules.verdicts import (
    DISABLED,
    Refusal,
    Verdict,
    chosen,
    current_report,
    owner_of,
)
from holdfast.failover_decider.core.state import GroupView, NodeView, State
from holdfast.ownership import OwnershipRecord, Phase
from holdfast.rules import Rule
from holdfast.structs import replace

MISPLACED_FOR = 3.0
"""Seconds that others are given to come to rest before a group follows them, or makes way."""
STOP_AGAIN = 10.0
"""Seconds between two stops, if the first had no effect."""


def misplaced(state: State, view: GroupView, now: float) -> Verdict:
    """A required affinity does not hold, because another group moved or the file changed."""
    reason = constraints.misplaced_because(state, view)
    if reason is None or constraints.precaution_under_way(state):
        return None
    owner, report = owner_of(state, view), current_report(state, view, now)
    if report is None or report.state != "active" or owner.seen is None:
        return None
    if layers.worked_on(state, owner, view.group):
        return None
    if now - view.phase_since < MISPLACED_FOR or constraints.missing(state, view.group):
        return None
    avoid = [*view.record.avoid, *filter(None, [owner.boot])]
    choice, found = blockers.choose_target(state, view, now, avoid)
    if choice.target is None:
        text = f"{reason}; no node may run it instead: {choice.reasons()}"
        return Refusal(Rule.MISPLACED, text, owner.seen, [owner.seen.cause])
    if found and not blockers.is_exempt(state, view):
        blocked = blockers.refuse(Rule.MOVE_BLOCKED, view, choice, found, owner.seen)
        return replace(blocked, reason=f"{reason}, but {blocked.reason}")
    refusal = retry.too_often(state, view, now, owner.seen, healthy=True)
    after = state.nodes[choice.target].seen or owner.seen
    move = chosen(Rule.MISPLACED, MoveKind.SWITCHOVER, Phase.STOPPING, choice, after)
    return refusal or replace(move, despite=[one.code.value for one in found])


def failback(state: State, view: GroupView, now: float) -> Verdict:
    """A node that comes earlier in the group's preference is well again for long enough."""
    policy = state.cluster.groups[view.group]
    if policy.failback != "automatic" or now - view.phase_since < policy.failback_after:
        return None
    if policy.failback_window is not None and view.group not in state.windows:
        return None
    ready = [
        name
        for name in _before(policy, view.record.owner)
        if _trusted(state, state.nodes[name], now, policy.failback_after)
        and _instance_trusted(state.nodes[name], view.group, policy.failback_after)
        and not recently_left(state, view, state.nodes[name], now)
    ]
    if not ready or layers.worked_on(state, owner_of(state, view), view.group):
        return None
    report = current_report(state, view, now)
    if report is None or report.state != "active" or constraints.missing(state, view.group):
        return None
    choice, found = blockers.choose_target(state, view, now, view.record.avoid)
    if choice.target not in ready:
        return None
    target = state.nodes[choice.target]
    if target.seen is None:
        return None
    if found:
        blocked = blockers.refuse(Rule.MOVE_BLOCKED, view, choice, found, target.seen)
        return replace(blocked, reason=f"it would move back to {target.node}, but {blocked.reason}")
    refusal = retry.too_often(state, view, now, target.seen, healthy=True)
    return refusal or chosen(Rule.FAILBACK, MoveKind.FAILBACK, Phase.STOPPING, choice, target.seen)


def _before(policy: Group, owner: str | None) -> list[str]:
    """The nodes that the group prefers to the one that runs it."""
    if owner not in policy.nodes:
        return []
    return policy.nodes[: policy.nodes.index(owner)]


def _trusted(state: State, view: NodeView, now: float, seconds: float) -> bool:
    if view.well_since <= 0 or now - view.well_since < seconds:
        return False
    return marked(state, "quarantine", Scope.NODE, view.node) is None


def _instance_trusted(node: NodeView, group: str, seconds: float) -> bool:
    """Return whether the instance that the group follows, if any, has worked for so long."""
    instance = report.instance if (report := node.report(group)) else None
    return not instance or (not instance.problem and node.clock - instance.since >= seconds)


def stays_down(state: State, view: GroupView) -> bool:
    """Whether nothing starts it: the file says so now, or an operator did."""
    return not state.cluster.groups[view.group].enabled or stopped_by_operator(view.record)


def stopped_by_operator(record: OwnershipRecord) -> bool:
    """Whether the record holds a stop that an operator ordered, not the cluster file."""
    return record.ordered_down and not (record.intent is not None and record.intent.by_file)


def disabled(state: State, view: GroupView, now: float) -> Verdict:
    """It runs, and the cluster file no longer wants it to: stop it, in order."""
    if state.cluster.groups[view.group].enabled or now - view.phase_since < STOP_AGAIN:
        return None
    owner, report = owner_of(state, view), current_report(state, view, now)
    if report is None or report.state != "active" or owner.seen is None:
        return None
    if above := constraints.dependents(state, view.group):
        text = f"{DISABLED}, but {', '.join(above)} requires it and runs"
        return Refusal(Rule.DISABLED, text, owner.seen, [owner.seen.cause])
    nowhere = Choice(target=None, alternatives=[])
    stop = chosen(Rule.DISABLED, MoveKind.STOP, Phase.STOPPING, nowhere, owner.seen)
    return replace(stop, by_file=True)


def open_windows(cluster: ClusterFile, wall: datetime) -> frozenset[str]:
    """The groups whose window is open at this moment, which knows its zone."""
    local = wall.astimezone(time_zone(cluster.cluster.time_zone))
    found = set()
    for name, group in cluster.groups.items():
        window = parse(group.failback_window) if group.failback_window else None
        if window is not None and window.open_at(local):
            found.add(name)
    return frozenset(found)
