"""Turns summaries into events: a state event for each change, and one incident for each outage.

An incident opens when a group does not serve and nobody wanted that. It keeps its key, the id of
the event that began it, until the group has served for a while or an operator stops it, also across
a change of leader. Once the group has served, a lost host or an orderly move is another matter.
"""

from collections.abc import Iterator
from datetime import timedelta

import msgspec

from holdfast.events import EventData
from holdfast.events.incidents import IncidentOpened, IncidentResolved, IncidentUpdated
from holdfast.events.standings import GroupFailed, GroupState, NodeState, VolumeState
from holdfast.failover_decider.core.state import Cause
from holdfast.failover_decider.status.summary import (
    GroupSummary,
    NodeSummary,
    Summary,
    VolumeSummary,
)
from holdfast.ids import moment
from holdfast.prose import shortened
from holdfast.timing import wall_seconds

OpenIncident = IncidentOpened | IncidentUpdated


class Publication(msgspec.Struct, frozen=True):
    """One event to publish. `keep`: the name under which it is the last value, or ""."""

    data: EventData
    after: Cause | None
    keep: str


def publications(
    summary: Summary, last: EventData | None, incident: EventData | None, now: str, fresh: str
) -> Iterator[Publication]:
    """What follows from seeing this. `last` was told of it last, `incident` of its incidents.

    `now`: wall time. `fresh`: the key of an incident of which nobody knows what began it.
    """
    match summary:
        case GroupSummary():
            since = _since(summary, last, now)
            began = _began(summary, last, now)
            if (
                isinstance(incident, OpenIncident)
                and isinstance(last, GroupState)
                and last.state == "active" != summary.state
            ):
                incident = _interrupted(summary, incident, last, began)
                if isinstance(incident, IncidentResolved):
                    yield Publication(incident, None, f"incident/{summary.group}")
            open_, event = _incident(summary, incident, began, fresh, since)
            if event is not None:
                yield Publication(event, summary.after, f"incident/{summary.group}")
            state: EventData = GroupState(
                group=summary.group,
                state=summary.state,
                node=summary.node,
                epoch=summary.epoch,
                since=since,
                reason=summary.reason,
                incident=open_,
                command=summary.command,
            )
        case NodeSummary():
            state = NodeState(
                node=summary.node, state=summary.state, since=now, reason=summary.reason
            )
        case VolumeSummary():
            state = VolumeState(
                volume=summary.volume,
                state=summary.state,
                primary=summary.primary,
                epoch=summary.epoch,
                in_sync=summary.in_sync,
                behind=summary.behind,
                since=now,
                reason="writes are blocked: see `holdfast status`" if summary.blocked else "",
                blocked=summary.blocked,
            )
    if not _repeats(state, last):
        yield Publication(state, summary.after, summary.entity)
    if (failed := _failed(state, last)) is not None:
        yield Publication(failed, summary.after, "")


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


def _since(summary: GroupSummary, last: EventData | None, now: str) -> str:
    """Since when the group stands as it does."""
    if not isinstance(last, GroupState):
        return now
    if (last.state, last.node, last.epoch) == (summary.state, summary.node, summary.epoch):
        return last.since
    if summary.state == "unknown" and summary.silent_for:
        return _began(summary, None, now)
    served = _time_of(summary.serves_by)
    return served if served and served > last.since else now


def _incident(
    summary: GroupSummary, event: EventData | None, began: str, fresh: str, since: str
) -> tuple[str | None, EventData | None]:
    """The key of the open incident, and what there is to tell of it.

    `began`: when an outage began that opens one now. `since`: since when the group stands so.
    """
    last = event if isinstance(event, OpenIncident) else None
    if summary.unwanted:
        return _goes_wrong(summary, last, began, fresh)
    if last is None:
        return None, None
    if summary.state != "stopped" and not summary.steady:
        return last.key, None  # on its way, or nobody knows, or it may end again at once
    served = msgspec.structs.replace(last, served=last.served - summary.unwell_for)
    return None, resolved(served, summary, since)


def _interrupted(
    summary: GroupSummary, incident: OpenIncident, last: GroupState, began: str
) -> OpenIncident | IncidentResolved:
    """The incident of a group that has served, but not for long enough to end it."""
    if not summary.unwanted or summary.silent_for:
        return resolved(incident, last, last.since)
    served = round(incident.served + wall_seconds(last.since, began), 3)
    return msgspec.structs.replace(incident, state="active", served=served)


def resolved(last: OpenIncident, end: GroupSummary | GroupState, until: str) -> IncidentResolved:
    """Return the end of an incident, which has lasted until the wall time `until`."""
    return IncidentResolved(
        group=end.group,
        key=last.key,
        since=last.since,
        state=end.state,
        node=end.node,
        lasted=round(max(0.0, wall_seconds(last.since, until) - last.served), 3),
        cause=last.cause,
    )


def _goes_wrong(
    summary: GroupSummary, last: OpenIncident | None, began: str, fresh: str
) -> tuple[str, EventData | None]:
    cause = summary.cause or (last.cause if last else "")
    if last is not None and (last.state, last.node, last.reason, last.cause) == (
        summary.state,
        summary.node,
        shortened(summary.reason),
        cause,
    ):
        return last.key, None
    key = last.key if last else summary.after.incident if summary.after else fresh
    kind = IncidentUpdated if last else IncidentOpened
    return key, kind(
        group=summary.group,
        key=key,
        since=last.since if last else began,
        state=summary.state,
        node=summary.node,
        severity="critical" if summary.state == "down" or summary.command else "warning",
        reason=summary.reason,
        command=summary.command,
        cause=cause,
        served=last.served if last else 0.0,
    )


def _began(summary: GroupSummary, last: EventData | None, now: str) -> str:
    """The group's last sign of life: that of its silent node, or else the first signal."""
    if isinstance(last, GroupState) and last.state in ("unknown", "stopping", "starting"):
        return last.since
    if summary.down_for is not None:
        return (_time_of(summary.after.cause, summary.down_for) if summary.after else "") or now
    signal = _time_of(summary.after.incident, summary.silent_for) if summary.after else ""
    if isinstance(last, GroupState) and signal < last.since and not summary.silent_for:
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
