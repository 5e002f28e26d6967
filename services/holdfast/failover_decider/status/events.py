"""Turns summaries into events: a state event for each change, and one incident for each outage.

An incident opens when a group does not serve and nobody wanted that. It keeps its key, the id of
the event that began it, until the group has served for a while or an operator stops it, also across
a change of leader.
"""

from collections.abc import Iterator
from datetime import timedelta

import msgspec

from holdfast.events import EventData
from holdfast.events.incidents import IncidentOpened, IncidentResolved, IncidentUpdated
from holdfast.events.standings import GroupFailed, GroupState, NodeState, VolumeState
from holdfast.failover_decider.core.state import Trail
from holdfast.failover_decider.status.summary import Seen, SeenGroup, SeenNode, SeenVolume
from holdfast.ids import moment
from holdfast.timing import wall_seconds

OpenIncident = IncidentOpened | IncidentUpdated


class Told(msgspec.Struct, frozen=True):
    """One event to publish. `keep`: the name under which it is the last value, or ""."""

    data: EventData
    after: Trail | None
    keep: str


def tell(
    seen: Seen, last: EventData | None, incident: EventData | None, now: str, fresh: str
) -> Iterator[Told]:
    """What follows from seeing this. `last` was told of it last, `incident` of its incidents.

    `now`: wall time. `fresh`: the key of an incident of which nobody knows what began it.
    """
    match seen:
        case SeenGroup():
            since = _since(seen, last, now)
            open_, told = _incident(seen, incident, _began(seen, last, now), fresh, since)
            if told is not None:
                yield Told(told, seen.after, f"incident/{seen.group}")
            state: EventData = GroupState(
                group=seen.group,
                state=seen.state,
                node=seen.node,
                epoch=seen.epoch,
                since=since,
                reason=seen.reason[:1000],
                incident=open_,
                command=seen.command,
            )
        case SeenNode():
            state = NodeState(node=seen.node, state=seen.state, since=now, reason=seen.reason)
        case SeenVolume():
            state = VolumeState(
                volume=seen.volume,
                state=seen.state,
                primary=seen.primary,
                epoch=seen.epoch,
                in_sync=seen.in_sync,
                behind=seen.behind,
                since=now,
                reason="writes are blocked: see `holdfast status`" if seen.blocked else "",
                blocked=seen.blocked,
            )
    if not _repeats(state, last):
        yield Told(state, seen.after, seen.entity)
    if (failed := _failed(state, last)) is not None:
        yield Told(failed, seen.after, "")


def _failed(state: EventData, last: EventData | None) -> GroupFailed | None:
    """Told once. Of a group that was stopped `group_held` says the same."""
    if not isinstance(state, GroupState) or state.state != "down" or state.node is None:
        return None
    if isinstance(last, GroupState) and last.state == "down":
        return None
    return GroupFailed(
        group=state.group,
        node=state.node,
        epoch=state.epoch,
        reason=state.reason,
        command=state.command,
    )


def _since(seen: SeenGroup, last: EventData | None, now: str) -> str:
    """Since when the group stands as it does."""
    if not isinstance(last, GroupState):
        return now
    if (last.state, last.node, last.epoch) == (seen.state, seen.node, seen.epoch):
        return last.since
    if seen.state == "unknown" and seen.silent_for:
        return _began(seen, None, now)
    served = _time_of(seen.serves_by)
    return served if served and served > last.since else now


def _incident(
    seen: SeenGroup, told: EventData | None, began: str, fresh: str, since: str
) -> tuple[str | None, EventData | None]:
    """The key of the open incident, and what there is to tell of it.

    `began`: when an outage began that opens one now. `since`: since when the group stands so.
    """
    last = told if isinstance(told, OpenIncident) else None
    if seen.unwanted:
        return _goes_wrong(seen, last, began, fresh)
    if last is None:
        return None, None
    if seen.state != "stopped" and not seen.steady:
        return last.key, None  # on its way, or nobody knows, or it may end again at once
    resolved = IncidentResolved(
        group=seen.group,
        key=last.key,
        since=last.since,
        state=seen.state,
        node=seen.node,
        lasted=round(wall_seconds(last.since, since), 3),
    )
    return None, resolved


def _goes_wrong(
    seen: SeenGroup, last: OpenIncident | None, began: str, fresh: str
) -> tuple[str, EventData | None]:
    if last is not None and (last.state, last.node, last.reason) == (
        seen.state,
        seen.node,
        seen.reason[:1000],
    ):
        return last.key, None
    key = last.key if last else seen.after.incident if seen.after else fresh
    kind = IncidentUpdated if last else IncidentOpened
    return key, kind(
        group=seen.group,
        key=key,
        since=last.since if last else began,
        state=seen.state,
        node=seen.node,
        severity="critical" if seen.state == "down" or seen.command else "warning",
        reason=seen.reason[:1000],
        command=seen.command,
    )


def _began(seen: SeenGroup, last: EventData | None, now: str) -> str:
    """The group's last sign of life: that of its silent node, or else the first signal."""
    if isinstance(last, GroupState) and last.state in ("unknown", "stopping", "starting"):
        return last.since
    signal = _time_of(seen.after.incident, seen.silent_for) if seen.after else ""
    if isinstance(last, GroupState) and signal < last.since and not seen.silent_for:
        return now  # not a signal, but an old event such as the one that greeted its node
    return signal or now


def _time_of(event: str, less: float = 0.0) -> str:
    """When an event was made, less so many seconds; empty if its id does not tell."""
    made = moment(event)
    if made is None:
        return ""
    return (
        (made - timedelta(seconds=less)).isoformat(timespec="microseconds").replace("+00:00", "Z")
    )


def _repeats(state: EventData, last: EventData | None) -> bool:
    """Whether it says the same as before, but for the time."""
    since = getattr(last, "since", "")
    return type(last) is type(state) and last == msgspec.structs.replace(state, since=since)
