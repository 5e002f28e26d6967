"""Orders to a node's services: `ha.commands.<node>.<service>`."""

from typing import Annotated, Literal

import msgspec
from msgspec import UNSET, Meta, UnsetType

from holdfast.events.fields import (
    BootId,
    Epoch,
    EventId,
    GroupName,
    IntentId,
    Name,
    NodeName,
    Reason,
    ResourceName,
    Term,
    VolumeName,
)
from holdfast.limits import MAX_GROUP_RESOURCES, MAX_GROUPS, MAX_RESOURCES
from holdfast.prose import expendable
from holdfast.wire.domains import GuestNeeds
from holdfast.wire.message import Message
from holdfast.wire.migrations import Migration
from holdfast.wire.pulses import GroupReport, Kill


class Order(Message, frozen=True, kw_only=True, tag="order"):
    """Start or stop a group at an epoch. Sent again and again until `OrderReply.done`."""

    action: Literal["start", "stop", "receive", "discard"]
    """`receive` prepares a node for a live migration, and `discard` undoes that. Both leave the
    group stopped there, and use up no epoch: theirs is the source's."""
    group: GroupName
    node: NodeName
    boot: BootId
    epoch: Epoch
    intent: IntentId
    incident: EventId
    cause: EventId
    not_after: Annotated[float, Meta(ge=0, description="receiving node's monotonic seconds")]
    leader_term: Term
    patience: Annotated[float, Meta(ge=0, le=3600, description="seconds")] = 0.0
    """What a start may take beyond its time-out, as long as it lives: no other node is better."""
    handover: bool | UnsetType = UNSET
    """Of a stop: a start on another node follows. Set only for groups that use it, so that older
    journals replay unchanged."""
    leaves_site: bool | UnsetType = UNSET
    """Of a stop: a start at another site follows, whose copies must get everything first."""
    unrestored: Annotated[list[ResourceName], Meta(max_length=64)] | UnsetType = UNSET
    """Of a start: services in guests that the group has moved for. No second move follows."""
    rearm: bool | UnsetType = UNSET
    """Of a start at the epoch that runs: nothing is started, but recovery tries its unrestored
    services again. Sent once."""
    live: Migration | UnsetType = UNSET
    """Of a stop: the guest is sent to the peer, or else runs on. Of a start: the guest that this
    move has brought is resumed. Always set for `receive` and `discard`."""


class PreflightRequest(Message, frozen=True, kw_only=True, tag="look"):
    """Before anything is stopped for a move: could this node run the group, or stop what it runs?

    Changes nothing.
    """

    group: GroupName
    node: NodeName
    boot: BootId
    thorough: bool = False
    """For people: also what does not keep it from running."""
    idle: bool = False
    """The group runs on no node, so its address should be free."""
    guest: GuestNeeds | UnsetType = UNSET
    """For the target of a live migration: what the guest needs as it runs now."""


class PreflightReply(Message, frozen=True, kw_only=True, tag="looked"):
    """What recovery found. Without a reason, nothing speaks against it, as far as can be seen."""

    unable: Reason = ""
    report: GroupReport | None = None
    obstacles: Annotated[list[Reason], Meta(max_length=32)] = []
    unchecked: Annotated[list[int], Meta(max_length=32)] = []
    """The indexes of the obstacles that only say that the node could not tell."""
    versions: Annotated[dict[Name, Reason], Meta(max_length=MAX_GROUP_RESOURCES)] = {}
    """The installed package of each resource, where one is known."""
    held: Reason = ""
    """What would keep a file system of the running group from being unmounted, and the cure."""
    pending: bool = False
    """The search for such holders goes on: ask again. That ends within seconds."""
    not_live: Reason | UnsetType = UNSET
    """Why the group's guest could not migrate live from or to this node, and the cure."""


class Suspend(Message, frozen=True, kw_only=True, tag="suspend"):
    """Groups in maintenance: recovery restarts nothing in them. Whole each time, repeated.

    It is over when it says so, or when nothing was heard until `not_after`. No reply.
    """

    node: NodeName
    boot: BootId
    groups: Annotated[list[GroupName], Meta(max_length=MAX_GROUPS)]
    not_after: Annotated[float, Meta(ge=0, description="receiving node's monotonic seconds")]
    work_until: (
        Annotated[float, Meta(ge=0, description="receiving node's monotonic seconds")] | None
    ) = None
    """Until when work on the network is announced: so long shall the lease last, heard or not.
    0: none is, and what was promised for it is given back. None: nothing is said of it."""
    off: Annotated[str, Meta(max_length=100)] = ""
    """An earlier boot of this node that is proven to be off: the lease is not kept for it."""


class OrderReply(Message, frozen=True, kw_only=True, tag="order_reply"):
    """How the order stands. `done` with an empty `error` is success; `event` is its record."""

    intent: IntentId
    accepted: bool
    done: bool = False
    error: Reason = ""
    event: EventId | None = None
    lease_ended: bool = False
    """The error is the end of the node's lease, which says nothing about the group."""
    runs_on: bool = False
    """The error is that of a stop that had no effect: the group runs as well as before."""
    takes: Annotated[float, Meta(ge=0, description="seconds")] = 0.0
    """How long it may take, from its acceptance, by what recovery knows of the group: its cluster
    file may be another one than the decider's."""
    kill: Kill | None = None
    """As in the group's report."""
    failing: Annotated[list[ResourceName], Meta(max_length=64)] = []
    """Of a start that is done: services in guests that did not come up."""
    migrated: Annotated[float, Meta(ge=0, description="seconds")] | UnsetType = UNSET
    """Of a live stop: the whole guest is at the target, and was paused so long ago. Of a live
    start: it was resumed so long ago. Unset in a reply that is done: its memory is lost."""


class WatchedResource(msgspec.Struct, frozen=True, kw_only=True):
    """One running resource the monitor must observe; its checks are in the configuration."""

    group: GroupName
    resource: ResourceName
    instance: Annotated[str, Meta(max_length=100, description="pid:start ticks, or an epoch")]
    pid: Annotated[int, Meta(ge=0, description="0 when the kind has no process")] = 0
    epoch: Annotated[int, Meta(ge=0, description="for the environment of its checks")] = 0


class WatchedProcesses(msgspec.Struct, frozen=True, kw_only=True):
    """Where the processes of a running resource are. That may change while one instance runs."""

    group: GroupName
    resource: ResourceName
    cgroups: Annotated[list[str], Meta(max_length=8, description="paths of control groups")] = []
    pids: Annotated[list[int], Meta(max_length=16, description="processes outside of them")] = []


class Watch(Message, frozen=True, kw_only=True, tag="watch"):
    """Everything that runs on this node, whole each time, so a lost message heals itself."""

    node: NodeName
    boot: BootId
    resources: Annotated[list[WatchedResource], Meta(max_length=MAX_RESOURCES)]
    processes: Annotated[list[WatchedProcesses], Meta(max_length=MAX_RESOURCES), expendable()] = []
    migrating: Annotated[dict[GroupName, int], Meta(max_length=MAX_GROUPS)] | UnsetType = UNSET
    """The groups whose guests are being sent away, each with its throttle in percent."""


class VolumeOrder(Message, frozen=True, kw_only=True, tag="volume_order"):
    """Activate or release a volume at an epoch. Idempotent."""

    action: Literal["activate", "release", "receive", "discard"]
    """`receive` opens the volume's socket on a standby for a guest that arrives: reads are
    answered, and writes wait. `discard` closes it."""
    volume: VolumeName
    node: NodeName
    boot: BootId
    epoch: Epoch
    intent: IntentId
    incident: EventId
    cause: EventId
    move: IntentId | UnsetType = UNSET
    """A live migration. Only an activation for the same move keeps the clients of `receive`."""
    drain: Annotated[float, Meta(ge=0)] | UnsetType = UNSET
    """Of a release: the seconds that copies at another site have to get everything."""


class Acknowledged(Message, frozen=True, kw_only=True, tag="acknowledged"):
    """Success, or the reason for refusal; `event` is the record of it."""

    ok: bool
    error: Reason = ""
    event: EventId | None = None
