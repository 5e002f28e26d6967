"""Operators' overrides: maintenance, quarantine and scheduled switchovers.

They are one compare-and-set entry in the ownership bucket, so that whoever has loaded the ownership
records has loaded the overrides too.
"""

from datetime import UTC, datetime
from typing import Annotated, Literal

import msgspec
from msgspec import UNSET, Meta, UnsetType

from holdfast.events.fields import Epoch, EventId, Name, Reason
from holdfast.events.policies import Scope
from holdfast.prose import Bounded

OVERRIDES_KEY = "_standing"
"""No name of a group begins with an underscore."""
MAX_MARKS = 160
MAX_SWITCHOVERS = 32
UnixTime = Annotated[float, Meta(ge=0, le=1e10)]


class Mark(Bounded, frozen=True, kw_only=True):
    """One maintenance or quarantine. At most one of a kind for each thing."""

    kind: Literal["maintenance", "quarantine"]
    scope: Scope
    name: Name
    """The cluster's, the node's or the group's."""
    reason: Reason
    operator: Annotated[str, Meta(max_length=100)] = ""
    network: bool = False
    """Of the cluster's maintenance: the network may be away, and leases last until its end."""
    hosts: Annotated[list[Name], Meta(max_length=64)] | UnsetType = UNSET
    """The distant hosts, whose leases alone last during work at the main site."""
    id: EventId
    """The operator's request, or the refusal or signal, that it follows from."""
    incident: EventId
    left: Annotated[float, Meta(ge=0)] | None = None
    """Seconds until it ends by itself, counted from when this was stored; None: it does not.

    Whoever reads it counts on a clock of its own from then on, so it may end late, never early.
    """
    drained: bool = False
    """Of a node in maintenance: it is no target, but what runs there still is seen to as ever."""


class Switchover(msgspec.Struct, frozen=True, kw_only=True):
    """A move at a set time. At most one for each group."""

    id: EventId
    """The operator's request, which is the root of the move's incident."""
    group: Name
    source: Name | None
    """Where it ran when this was asked for."""
    target: Name | None
    at: UnixTime
    operator: Annotated[str, Meta(max_length=100)]
    reason: Annotated[str, Meta(max_length=200)] = ""
    epoch: Epoch | None = None
    """The group's when this became due: it is moved from that one only."""
    offline: bool | UnsetType = UNSET
    """A guest that could migrate live is shut down and booted instead."""
    anyway: bool | UnsetType = UNSET
    """It moves in spite of findings, such as data that stays behind."""


class Overrides(msgspec.Struct, frozen=True, kw_only=True):
    """The value stored under `_standing` in `ha_ownership`."""

    marks: Annotated[list[Mark], Meta(max_length=MAX_MARKS)] = []
    switchovers: Annotated[list[Switchover], Meta(max_length=MAX_SWITCHOVERS)] = []
    event: EventId | msgspec.UnsetType = msgspec.UNSET
    """The id of the first event that the write of this value owes."""


def utc(seconds: float) -> str:
    """A Unix time as events write it."""
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
