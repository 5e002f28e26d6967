"""Incidents of a group, for tickets and pagers: opened once, updated, and resolved once."""

from typing import Annotated, Literal

from msgspec import Meta

from holdfast.events.fields import Command, EventId, GroupName, NodeName, Reason, Seconds, WallTime
from holdfast.events.registry import EventData, event
from holdfast.events.standings import GroupStanding

Key = Annotated[
    EventId,
    Meta(description="the same from the first signal to the repair; `holdfast why` takes it"),
]
CauseName = Annotated[
    str, Meta(max_length=64, description="a name of the table of causes; empty: not known")
]


class _Incident(EventData, frozen=True, kw_only=True):
    group: GroupName
    key: Key
    since: Annotated[WallTime, Meta(description="the last sign of life, or the first signal")]
    state: Annotated[GroupStanding, Meta(description="the group's current state")]
    node: NodeName | None
    severity: Annotated[
        Literal["warning", "critical"],
        Meta(description="critical: nothing is under way that would bring the group back"),
    ]
    reason: Reason
    command: Command = ""
    cause: CauseName = ""
    served: Annotated[Seconds, Meta(description="since `since`, between repeated failures")] = 0.0


@event("incident_opened")
class IncidentOpened(_Incident, frozen=True, kw_only=True):
    """A group has an unplanned outage."""


@event("incident_updated")
class IncidentUpdated(_Incident, frozen=True, kw_only=True):
    """The group's state has changed, but it is still down."""


@event("incident_resolved")
class IncidentResolved(EventData, frozen=True, kw_only=True):
    """The group is up again, or an operator stopped it."""

    group: GroupName
    key: Key
    since: Annotated[WallTime, Meta(description="the last sign of life, or the first signal")]
    state: Annotated[GroupStanding, Meta(description="the group's current state")]
    node: NodeName | None
    lasted: Annotated[Seconds, Meta(description="the outage: the time without service")]
    cause: CauseName = ""
