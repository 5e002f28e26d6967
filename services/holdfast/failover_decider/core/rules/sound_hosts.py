"""Where a group that still serves is better off. Any doubt excludes a node: the group can stay."""

from functools import partial

from holdfast.diagnosis import Diagnosis, Response
from holdfast.failover_decider.core.nodes.monitors import SILENT_FOR
from holdfast.failover_decider.core.placement import layers
from holdfast.failover_decider.core.placement.placement import (
    Choice,
    choose,
    doubts,
    failed_start,
    why_not,
)
from holdfast.failover_decider.core.placement.redundancy import placed_on
from holdfast.failover_decider.core.rules import blockers, live, maintenance, retry, volumes
from holdfast.failover_decider.core.rules.verdicts import owner_of
from holdfast.failover_decider.core.state import GroupView, NodeView, State
from holdfast.probes import ProbeName
from holdfast.structs import replace

_ALSO_SHOWS_A_LACK_OF = {"cpu": (ProbeName.LOAD, ProbeName.STEAL), "memory": (ProbeName.MEMORY,)}


def sound_host(state: State, view: GroupView, found: Diagnosis, now: float) -> Choice:
    """The best node that is eligible and sound; for a noisy neighbour, calmer too."""
    here = list(filter(None, [view.record.boot]))
    against = partial(_against, state, view, found, now)
    return choose(state, view.group, now, here, orderly=True, against=against)


def recently_left(state: State, view: GroupView, node: NodeView, now: float) -> bool:
    """Whether the group left this boot as a precaution within its `moves_window`.

    A fault of the group's own QEMU, or its neighbour, does not show once the group is gone.
    """
    left = view.record.precaution
    window = state.cluster.groups[view.group].moves_window
    return left is not None and left.boot == node.boot and now - view.phase_since < window


def _against(state: State, view: GroupView, found: Diagnosis, now: float, node: NodeView) -> str:
    if now - max(node.monitor_heard, node.boot_since) >= SILENT_FOR:
        return "its monitor is not heard, so nothing shows that it is sound"
    reasons = doubts(state, view.group, node)
    if failed := failed_start(state, view.group, node.node):
        reasons.append(failed)
    if not_live := live.not_live(state, view, now, node):
        reasons.append(not_live)
    if node.boot in view.record.avoid:
        reasons.append(
            f"the group has failed there; `holdfast group clear {view.group}` forgets it"
        )
    if recently_left(state, view, node, now):
        reasons.append("the group has just left it as a precaution")
    if not volumes.reached_throughout(state, view.group, node.node):
        reasons.append("it has only just reached a shared disk of the group")
    if found.response is Response.MOVE_IF_LASTING:
        reasons += _as_busy(found, node)
        if blocked := blockers.find(state, view, node.node):  # a busy host is no emergency
            reasons.append(blockers.explain(blocked, f"holdfast switchover {view.group}"))
    return reasons[0] if reasons else _left_behind(state, view, node, now)


def _as_busy(found: Diagnosis, node: NodeView) -> list[str]:
    """The node's signals that it, too, lacks what the neighbour takes."""
    probes: set[str] = set()
    for one in found.evidence:
        lacking = one.probe.removeprefix(ProbeName.NEIGHBOUR.prefix)
        probes |= {one.probe, ProbeName.PRESSURE.of(lacking)}
        probes |= {*_ALSO_SHOWS_A_LACK_OF.get(lacking, ())}
    signals = layers.own_signals(node)
    return [f"it is no calmer: {one.reason}" for one in signals if one.probe in probes]


def _left_behind(state: State, view: GroupView, node: NodeView, now: float) -> str:
    """Why a group that must stay together with this one could not follow it to the node."""
    owner, moved = owner_of(state, view), [view.group]
    there = replace(state, groups={**state.groups, view.group: placed_on(view, node.node)})
    for leader in moved:  # grows by each follower
        for name, policy in state.cluster.groups.items():
            other = state.groups[name]
            follows = leader in policy.together_with and other.record.owner == owner.node
            if not follows or name in moved:
                continue
            there = replace(there, groups={**there.groups, name: placed_on(other, node.node)})
            moved.append(name)
    for name in moved[1:]:
        if why := _cannot_follow(there, state.groups[name], owner, node, now):
            return f"{name} stays together with it, and could not follow: {why}"
    return ""


def _cannot_follow(
    there: State, view: GroupView, owner: NodeView, node: NodeView, now: float
) -> str:
    report = owner.report(view.group)
    if node.node not in there.cluster.groups[view.group].nodes:
        return f"{node.node} is not among its `nodes`"
    if maintenance.over(there, view) is not None:
        return "it is in maintenance"
    if report is None or report.unmanaged:
        return "it is not managed"
    if retry.moves_used_up(there, view, now):
        return "it is in quarantine, or has used up `max_moves`"
    waiting = replace(there, groups={**there.groups, view.group: view})
    return why_not(waiting, view.group, node.node, now) or failed_start(
        waiting, view.group, node.node
    )
