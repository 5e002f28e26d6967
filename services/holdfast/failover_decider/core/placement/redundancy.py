"""N+1: which groups would have no node if one node were lost.

The placement itself is run on a copy of the state. The result is shown in `status`, raises an
alarm, and limits admission and fencing.
"""

from holdfast.failover_decider.core.placement.placement import Choice, choose, only_failed_standbys
from holdfast.failover_decider.core.state import GroupView, NodeView, State
from holdfast.ownership import OwnershipRecord, Phase
from holdfast.structs import replace


def losses(state: State, now: float) -> dict[str, str]:
    """The nodes whose loss could not be borne, and which of their groups would have no place."""
    found = {}
    for node in state.nodes:
        without = homeless(state, node, now)
        for view in state.groups.values():
            if view.record.owner == node and (why := only_failed_standbys(state, view, now)):
                without.setdefault(view.group, f"{view.group} may start nowhere else ({why})")
        if without:
            found[node] = "; ".join(without.values())[:1000]
    return found


def homeless(state: State, node: str, now: float) -> dict[str, str]:
    """The groups of a node that would have no place without it, and why."""
    theirs = [view for view in state.groups.values() if view.record.owner == node]
    groups = dict(state.groups)
    for view in theirs:
        groups[view.group] = GroupView(view.group, OwnershipRecord(group=view.group))
    without = replace(state, nodes={**state.nodes, node: NodeView(node)}, groups=groups)
    found = {}
    for view in theirs:
        choice = choose(without, view.group, now, [])
        if choice.target is None:
            found[view.group] = f"{view.group} would have no place ({_elsewhere(choice, node)})"
        placed = placed_on(without.groups[view.group], choice.target)
        without = replace(without, groups={**without.groups, view.group: placed})
    return found


def _elsewhere(choice: Choice, lost: str) -> str:
    """Why not on the nodes that would be left."""
    others = [one for one in choice.alternatives if one.choice != lost]
    return Choice(None, others).reasons() or "it may run on no other node"


def placed_on(view: GroupView, node: str | None) -> GroupView:
    record = OwnershipRecord(group=view.group, owner=node, phase=Phase.ACTIVE, epoch=1)
    return replace(view, record=record)
