"""Where everything stands: told at each change, and kept as the last value of each entity."""

from typing import Annotated, Literal

from msgspec import Meta

from holdfast.events.fields import (
    Command,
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
Since = Annotated[WallTime, Meta(description="when this state began, by the sender's clock")]
Removed = Annotated[bool, Meta(description="it has left the configuration: this is its last state")]


@event("group_state")
class GroupState(EventData, frozen=True, kw_only=True):
    """A group's state and node. The latest is also on `ha.state.group.<group>`.

    `active`: it serves on `node`. `recovering`: it is being restarted there. `starting`,
    `stopping`, `fencing`: it is moving. `failed`: it is not serving, and a decision is pending.
    `down`: it stays down until the cause is fixed. `stopped`: an operator stopped it. `unknown`:
    its node is silent, or cannot tell.
    """

    group: GroupName
    state: GroupStanding
    node: Annotated[
        NodeName | None, Meta(description="where it runs or may run; null: known to be stopped")
    ]
    epoch: Epoch
    since: Since
    reason: Reason = ""
    incident: Annotated[
        EventId | None, Meta(description="the incident that is open, as `holdfast why` takes it")
    ] = None
    command: Command = ""
    removed: Removed = False


@event("group_failed")
class GroupFailed(EventData, frozen=True, kw_only=True):
    """A group has failed on its node, and no other node is eligible.

    It stays down until the cause is fixed. A group that has been stopped gets `group_held` instead.
    """

    group: GroupName
    node: NodeName
    epoch: Epoch
    reason: Reason = ""
    command: Command = ""


@event("node_state")
class NodeState(EventData, frozen=True, kw_only=True):
    """A host's state. The latest is also on `ha.state.node.<node>`.

    `suspected`: it is silent. `dead`: its lease is revoked. `off`: it shut down cleanly, or has not
    been heard yet.
    """

    node: NodeName
    state: Literal["alive", "suspected", "dead", "off"]
    since: Since
    reason: Reason = ""
    removed: Removed = False


@event("volume_state")
class VolumeState(EventData, frozen=True, kw_only=True):
    """A replicated volume's state. The latest is also on `ha.state.volume.<volume>`.

    Copies in `in_sync` have every acknowledged write. Those in `behind` lack some, or are silent.
    """

    volume: VolumeName
    state: Literal["redundant", "degraded", "frozen", "unknown"]
    primary: Annotated[NodeName | None, Meta(description="where it is written; null: nowhere")]
    epoch: Epoch
    in_sync: Annotated[list[NodeName], Meta(max_length=15)]
    behind: Annotated[list[NodeName], Meta(max_length=15)] = []
    since: Since
    reason: Reason = ""
    blocked: Annotated[bool, Meta(description="it has been frozen for 10 s or more")] = False
    removed: Removed = False
