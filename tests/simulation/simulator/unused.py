"""Whether a group that runs nowhere must run nowhere: judged by what is true of the nodes.

A refusal with a reason is rest only if the reason is. So no node stands unused for ever that is
whole and may run the group, has everything of its volumes, and on which it did not fail.
"""

from typing import TYPE_CHECKING

from holdfast.events.hands import RecoveryExhausted, ResourceFailed
from holdfast.events.ownership import MoveFailed
from holdfast.failover_decider.core.nodes import duplicates
from holdfast.failover_decider.core.placement import constraints
from holdfast.failover_decider.core.state import State
from holdfast.ownership import OwnershipRecord, Phase
from tests.simulation.simulator.storage.rest import complete

if TYPE_CHECKING:
    from tests.simulation.simulator.world import World

DAMPED = ("moved_too_often", "in_quarantine", "not_admitted", "in_maintenance")


def unused(world: World, state: State, record: OwnershipRecord, rule: str) -> str:
    """The node, or nothing. `state` is the leader's, `rule` what it refuses with, if anything."""
    owner, group = record.owner, record.group
    if record.ordered_down or rule in DAMPED or constraints.missing(state, group):
        return ""
    if owner is not None and (record.phase == Phase.HELD or not _whole(world, owner)):
        return ""  # nobody can tell what became of it there
    if record.phase == Phase.FENCING and (record.boot or "").endswith("-copy"):
        return ""  # that the original is whole proves nothing of a copy that was given the group
    if any(machine.of(group) for machine in world.machines.values()):
        return ""
    # With broken programs, too, what failed is tried again until it runs.
    failed = _failed(world, group) if world.programs is None else world.programs.without(group)
    for node in complete(world, group):
        if (
            node not in failed
            and _whole(world, node)
            and not _waits_for_a_word(state, node)
            and not constraints.layout(state).forbids(group, node)
        ):
            return node
    return ""


def _waits_for_a_word(state: State, node: str) -> bool:
    """A copy was taken for the node: the original stays out until that is confirmed to be off."""
    return any(
        "holdfast fence confirm" in one.reason
        for one in duplicates.status_signals(state.nodes[node])
    )


def _whole(world: World, node: str) -> bool:
    """Whether its machine, its hands and its monitor are as they should be."""
    place, recovery = world.places[node], world.recovery(node)
    up = place.powered and not place.paused and place.service("monitor") is not None
    return up and recovery is not None and recovery.holder.valid(recovery.clock())


def _failed(world: World, group: str) -> set[str]:
    """The nodes on which something of it failed, in whichever boot."""
    found = set()
    for source, draft in world.drafts:
        match draft.data:
            case MoveFailed(node=node) if draft.data.group == group:
                found.add(node)
            case RecoveryExhausted() | ResourceFailed() if draft.data.group == group:
                found.add(source.split("/")[2])
    return found
