"""Finds the published states of what has left the configuration, and their last events. Pure."""

from collections.abc import Iterable

from holdfast.config.volume_check import copied
from holdfast.events import EventData
from holdfast.events.standings import GroupState, NodeState, VolumeState
from holdfast.failover_decider.core.state import State
from holdfast.failover_decider.status.events import OpenIncident, resolved

REMOVED = "it is no longer in the configuration"
LEADS_FOR = 5.0
"""Seconds that a new leader has to learn of a configuration that it has missed."""


def knows_configuration(state: State, now: float) -> bool:
    """Return whether this decider leads, and has no sign of a newer configuration than its own."""
    in_use = (node.recovery.configuration for node in state.nodes.values() if node.recovery)
    return (
        state.leading
        and state.records_loaded
        and now - state.leading_since >= LEADS_FOR
        and max(in_use, default=0) <= state.configuration
    )


def removed(state: State, kept: Iterable[str]) -> list[str]:
    """Return the names of the last values whose group, node or volume the configuration lacks."""
    cluster = state.cluster
    present = {
        "group": cluster.groups.keys(),
        "incident": cluster.groups.keys(),
        "node": cluster.nodes.keys(),
        "volume": copied(cluster).keys(),
    }
    parts = (entity.partition("/") for entity in sorted(kept))
    # Other kinds are those of a later version.
    return [f"{kind}/{name}" for kind, _, name in parts if name not in present.get(kind, [name])]


def last_event(entity: str, last: EventData | None, now: str) -> EventData | None:
    """Return the event that tells of a removal, or None if `last` leaves nothing to tell.

    The state is one that 1.1.0 and its subscribers know.
    """
    kind, _, name = entity.partition("/")
    epoch = getattr(last, "epoch", 0)
    if getattr(last, "removed", False):
        return None
    if kind == "node":
        return NodeState(node=name, state="off", since=now, reason=REMOVED, removed=True)
    if kind == "volume":
        return VolumeState(
            volume=name,
            state="unknown",
            primary=None,
            epoch=epoch,
            in_sync=[],
            since=now,
            reason=REMOVED,
            removed=True,
        )
    group = GroupState(
        group=name, state="stopped", node=None, epoch=epoch, since=now, reason=REMOVED, removed=True
    )
    if kind == "group":
        return group
    return resolved(last, group, now) if isinstance(last, OpenIncident) else None
