"""Maintenance, quarantine and scheduled switchovers: the decider's standing orders."""

from enum import StrEnum
from typing import Annotated

from msgspec import Meta

from holdfast.events.fields import Command, GroupName, Name, Reason, Seconds
from holdfast.events.registry import EventData, event


class Scope(StrEnum):
    """What a maintenance or a quarantine is about."""

    CLUSTER = "cluster"
    NODE = "node"
    GROUP = "group"


Lasts = Annotated[Seconds | None, Meta(description="time until it expires; null: never")]


@event("maintenance_began")
class MaintenanceBegan(EventData, frozen=True, kw_only=True):
    """Maintenance began: the decider takes no automatic action within its scope."""

    scope: Scope
    name: Name
    operator: Annotated[str, Meta(max_length=100)]
    reason: Reason
    lasts: Lasts
    drained: Annotated[
        bool, Meta(description="of a node: nothing is placed there, and what runs there is moved")
    ] = False
    network: Annotated[
        bool, Meta(description="network maintenance: leases last for the whole window")
    ] = False


@event("maintenance_ended")
class MaintenanceEnded(EventData, frozen=True, kw_only=True):
    """Maintenance ended: the decider acts on the current state again."""

    scope: Scope
    name: Name
    reason: Annotated[Reason, Meta(description="who ended it, or that it expired")]


@event("quarantine_began")
class QuarantineBegan(EventData, frozen=True, kw_only=True):
    """After too many failures, a group stops moving or a node becomes the last choice."""

    scope: Scope
    name: Name
    reason: Reason
    lasts: Lasts
    command: Command = ""


@event("quarantine_ended")
class QuarantineEnded(EventData, frozen=True, kw_only=True):
    """A quarantine ended, and the failure count is reset."""

    scope: Scope
    name: Name
    reason: Annotated[Reason, Meta(description="who ended it, or that it expired")]


@event("switchover_scheduled")
class SwitchoverScheduled(EventData, frozen=True, kw_only=True):
    """A switchover is scheduled for a set time."""

    group: GroupName
    target: Annotated[Name | None, Meta(description="null: the best other node")]
    at: Annotated[str, Meta(max_length=40, description="wall time, RFC 3339")]
    operator: Annotated[str, Meta(max_length=100)]
    reason: Reason


@event("switchover_unscheduled")
class SwitchoverUnscheduled(EventData, frozen=True, kw_only=True):
    """A scheduled switchover has begun or was dropped."""

    group: GroupName
    reason: Annotated[Reason, Meta(description="begun, called off, replaced, needless or too late")]
