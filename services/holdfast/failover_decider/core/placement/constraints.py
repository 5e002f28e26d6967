"""What groups ask of each other and of their nodes: affinity, capacity, dependencies. Pure.

A group counts at its owner and, while it moves, at its target, too: so two decisions of one moment
cannot both take the last room, and what is kept apart never meets.
"""

from holdfast.config.placement import Layout
from holdfast.failover_decider.core.state import GroupView, State
from holdfast.ownership import OwnershipRecord, Phase

UNDER_WAY = (Phase.FENCING, Phase.STOPPING, Phase.STARTING)


def layout(state: State) -> Layout:
    """Return where the groups are now, with the rules for placing a further one."""
    return Layout(state.cluster, occupied(state))


def occupied(state: State) -> dict[str, list[str]]:
    """Return the nodes at which each group counts."""
    return {group: _places(view) for group, view in state.groups.items()}


def misplaced_because(state: State, view: GroupView) -> str | None:
    """Which of the group's own required affinities does not hold where it runs.

    Only others that have come to rest count: one on its way may be on its way to put it right.
    """
    policy, owner = state.cluster.groups[view.group], view.record.owner
    for other in policy.apart_from:
        if _settled_on(state.groups[other]) == owner:
            return f"it must run apart from {other}, which is also on {owner}"
    for other in policy.together_with:
        place = _settled_on(state.groups[other])
        if place not in (None, owner):
            return f"it stays together with {other}, which is on {place}"
    return None


def precaution_under_way(state: State) -> bool:
    """Whether a group is being moved as a precaution."""
    records = [view.writing or view.record for view in state.groups.values()]
    ordered = (Phase.STOPPING, Phase.STARTING)  # fencing may wait for a person
    return any(one.precaution is not None and one.phase in ordered for one in records)


def missing(state: State, group: str) -> list[str]:
    """The required groups that are not active. One that migrates live is."""
    return [
        other
        for other in state.cluster.groups[group].requires
        if _settled_on(state.groups[other]) is None and not _migrates(state.groups[other])
    ]


def waits_for(names: list[str]) -> str:
    """The sentence about `missing`."""
    return f"it requires {', '.join(names)}, not active now"


def dependents(state: State, group: str) -> list[str]:
    """The groups that run, or are about to, and require this one."""
    return [
        other
        for other, policy in state.cluster.groups.items()
        if group in policy.requires and _places(state.groups[other])
    ]


def unplaced_companions(state: State, group: str) -> list[str]:
    """The groups that decide where this one goes, and have not been placed yet."""
    return [
        other
        for other in state.cluster.groups[group].together_with
        if not _places(state.groups[other])
        and not state.groups[other].record.ordered_down
        and state.cluster.groups[other].enabled
    ]


def _settled_on(view: GroupView) -> str | None:
    record = view.record
    return record.owner if record.phase == Phase.ACTIVE and view.writing is None else None


def _migrates(view: GroupView) -> bool:
    record = view.writing or view.record
    ends = record.phase == Phase.ACTIVE and view.record.migration is not None
    return ends or record.migration is not None


def _places(view: GroupView) -> list[str]:
    record = view.writing or view.record
    return [node for node in (record.owner, target(record)) if node is not None]


def target(record: OwnershipRecord) -> str | None:
    """Return the node that a move under way has reserved."""
    if record.intent is None or record.phase not in UNDER_WAY:
        return None
    return record.intent.target
