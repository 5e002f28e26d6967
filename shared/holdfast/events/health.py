"""What the layers say: the signals from which every automatic action descends."""

from typing import Annotated

from msgspec import Meta

from holdfast.events.fields import (
    BootId,
    Command,
    EventId,
    Health,
    Layer,
    NodeName,
    ObjectName,
    Reason,
    Seconds,
)
from holdfast.events.registry import EventData, event


@event("health_signal")
class HealthSignal(EventData, frozen=True, kw_only=True):
    """A probe's view of an entity changed. The entity is the event's subject.

    `observer` is the place that saw it; `node` the node it is about. `instance` names the very
    process or object probed, so that a late signal about a predecessor can be told apart.
    """

    layer: Layer
    node: NodeName
    observer: NodeName
    probe: Annotated[str, Meta(max_length=100, description="which probe, e.g. process, http, psi")]
    state: Health
    previous: Health
    reason: Reason
    instance: Annotated[str, Meta(max_length=100, description="e.g. pid:start ticks")] = ""
    measurements: Annotated[
        dict[str, float], Meta(max_length=32, description="what was measured, with units in names")
    ] = {}
    command: Command = ""
    object: ObjectName = ""


@event("cause_diagnosed")
class CauseDiagnosed(EventData, frozen=True, kw_only=True):
    """The cause behind one or more signals is named, before anything is done about them."""

    node: NodeName
    group: Annotated[str, Meta(max_length=64, description="empty: all groups of the node")] = ""
    resource: Annotated[str, Meta(max_length=64, description="the one that failed, if any")] = ""
    cause: Annotated[str, Meta(max_length=64, description="a name of the table of causes")]
    layer: Layer
    object: ObjectName
    response: Annotated[str, Meta(max_length=64, description="e.g. restart, switch_over, report")]
    reason: Reason
    signals: Annotated[list[EventId], Meta(max_length=16, description="the evidence")] = []


@event("node_seen")
class NodeSeen(EventData, frozen=True, kw_only=True):
    """The deciders hear a node for the first time, or after a reboot."""

    node: NodeName
    boot: BootId
    previous_boot: BootId | None = None


@event("node_suspected")
class NodeSuspected(EventData, frozen=True, kw_only=True):
    """A node has been silent for the suspicion time. Nothing has been done to it yet."""

    node: NodeName
    boot: BootId
    silent_for: Seconds


@event("node_cleared")
class NodeCleared(EventData, frozen=True, kw_only=True):
    """A suspected node is heard again, without a reboot and before any action against it."""

    node: NodeName
    boot: BootId
    silent_for: Seconds
