"""Where everything stands: told at each change, and kept as the last value of each entity."""

from typing import Annotated, Literal

from msgspec import Meta

from holdfast.events.fields import (
    Epoch,
    EventId,
    GroupName,
    NodeName,
    Reason,
    VolumeName,
    WallTime,
)
from holdfast.events.registry import EventData, event

GroupStanding = Literal[
    "active",
    "recovering",
    "starting",
    "stopping",
    "fencing",
    "failed",
    "down",
    "stopped",
    "unknown",
]
Since = Annotated[WallTime, Meta(description="since when, by the clock of who told it")]


@event("group_state")
class GroupState(EventData, frozen=True, kw_only=True):
    """Where a group runs and how it stands; the last one is also on `ha.state.group.<group>`.

    `active`: it serves on `node`. `recovering`: it is restarted there. `starting`, `stopping`,
    `fencing`: it moves. `failed`: it does not serve, and what to do is being decided. `down`: it
    stays so until its cause is removed. `stopped`: an operator wants it so.
    `unknown`: its node is silent, or cannot tell.
    """

    group: GroupName
    state: GroupStanding
    node: Annotated[
        NodeName | None, Meta(description="where it runs or may run; null: surely nowhere")
    ]
    epoch: Epoch
    since: Since
    reason: Reason = ""
    incident: Annotated[
        EventId | None, Meta(description="the incident that is open, as `holdfast why` takes it")
    ] = None


@event("group_failed")
class GroupFailed(EventData, frozen=True, kw_only=True):
    """A group does not serve on its node, and no other may run it: it stays so until the cause
    is removed. Of one that was stopped `group_held` says this."""

    group: GroupName
    node: NodeName
    epoch: Epoch
    reason: Reason = ""


@event("node_state")
class NodeState(EventData, frozen=True, kw_only=True):
    """Whether a host lives; the last one is also on `ha.state.node.<node>`.

    `suspected`: it is silent. `dead`: its lease is taken away. `off`: it shut down in order, or was
    not heard yet.
    """

    node: NodeName
    state: Literal["alive", "suspected", "dead", "off"]
    since: Since
    reason: Reason = ""


@event("volume_state")
class VolumeState(EventData, frozen=True, kw_only=True):
    """Who has the data of a replicated volume; the last one is also on `ha.state.volume.<volume>`.

    `in_sync` have every acknowledged write, `behind` lack some, or are not heard.
    """

    volume: VolumeName
    state: Literal["redundant", "degraded", "frozen", "unknown"]
    primary: Annotated[NodeName | None, Meta(description="where it is written; null: nowhere")]
    epoch: Epoch
    in_sync: Annotated[list[NodeName], Meta(max_length=15)]
    behind: Annotated[list[NodeName], Meta(max_length=15)] = []
    since: Since
    reason: Reason = ""
