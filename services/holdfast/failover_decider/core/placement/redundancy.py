"""N+1: which groups would have no node if one node, or one physical machine, were lost.

The placement itself is run on a copy of the state. The result is shown in `status`, raises an
alarm, and limits admission and fencing.
"""

from collections.abc import Iterator

from holdfast.config import machines
from holdfast.failover_decider.core.placement import sites
from holdfast.failover_decider.core.placement.placement import (
    Choice,
    able,
    choose,
    only_failed_standbys,
    plan,
)
from holdfast.failover_decider.core.state import GroupView, NodeView, State
from holdfast.ownership import OwnershipRecord, Phase
from holdfast.structs import replace


def losses(state: State, now: float) -> dict[str, str]:
    """The places whose loss could not be borne, alone or with their machine, and why."""
    found = {}
    for node in state.nodes:
        without = homeless(state, node, now)
        for view in state.groups.values():
            if view.record.owner == node and (why := only_failed_standbys(state, view, now)):
                without.setdefault(view.group, f"{view.group} may start nowhere else ({why})")
        owns = any(view.record.owner == node for view in state.groups.values())
        if owns and (why := machines.without_proof(state.cluster, node)):
            without[""] = why  # it holds for all of the node's groups
        if without:
            found[node] = "; ".join(without.values())
    for machine, places in machines.named(state.cluster).items():
        for place, why in _with_machine(state, places, now):
            if why not in found.get(place, ""):
                text = f"with machine {machine} ({', '.join(places)}), {why}"
                found[place] = "; ".join(filter(None, [found.get(place), text]))
    return found


def _with_machine(state: State, places: list[str], now: float) -> Iterator[tuple[str, str]]:
    """What the loss of all these places at once would stop, and which place that concerns."""
    if why := machines.without_majority(state.cluster, places):
        yield places[0], why
    nodes = [place for place in places if place in state.nodes]
    without = _homeless(state, nodes, now)
    for view in state.groups.values():
        owner = view.record.owner
        if owner is None or owner not in nodes:
            continue
        if why := without.get(view.group) or machines.unprovable(state.cluster, owner):
            yield owner, why


def homeless(state: State, node: str, now: float) -> dict[str, str]:
    """The groups of a node that would have no place without it, and why."""
    return _homeless(state, [node], now)


def _homeless(state: State, lost: list[str], now: float) -> dict[str, str]:
    theirs = [view.group for view in state.groups.values() if view.record.owner in lost]
    if not theirs:
        return {}
    ownerless = {name: GroupView(name, OwnershipRecord(group=name, epoch=1)) for name in theirs}
    without = replace(
        sites.release(state, theirs),
        nodes=state.nodes | {node: NodeView(node) for node in lost},
        groups=state.groups | ownerless,
    )
    planned = plan(without, now, {name: able(without, name, now) for name in theirs})
    moved = {
        name: placed_on(without.groups[name], node)
        for name, node in planned.items()
        if without.groups[name].record.owner is None
    }
    without = replace(without, groups=without.groups | moved)
    theirs = [name for name in theirs if name not in planned]
    found = {}
    for name in theirs:
        choice = choose(without, name, now, [])
        if choice.target is None:
            found[name] = f"{name} would have no place ({_elsewhere(choice, lost)})"
        else:
            placed = placed_on(without.groups[name], choice.target)
            without = replace(without, groups={**without.groups, name: placed})
    return found


def _elsewhere(choice: Choice, lost: list[str]) -> str:
    """Why not on the nodes that would be left."""
    others = [one for one in choice.alternatives if one.choice not in lost]
    return Choice(None, others).reasons() or "it may run on no other node"


def placed_on(view: GroupView, node: str | None) -> GroupView:
    record = OwnershipRecord(group=view.group, owner=node, phase=Phase.ACTIVE, epoch=1)
    return replace(view, record=record)
