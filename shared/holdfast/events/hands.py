"""What recovery does to groups and resources on its node."""

from typing import Annotated, Literal

from msgspec import Meta

from holdfast.events.fields import (
    BootId,
    Command,
    Epoch,
    GroupName,
    IntentId,
    NodeName,
    Reason,
    ResourceName,
    Seconds,
    Term,
)
from holdfast.events.registry import EventData, event
from holdfast.prose import prose


@event("lease_acquired")
class LeaseAcquired(EventData, frozen=True, kw_only=True):
    """This node holds its lease: a majority of voters promised not to agree to a takeover."""

    node: NodeName
    boot: BootId
    term: Term
    ttl: Seconds


@event("lease_lost")
class LeaseLost(EventData, frozen=True, kw_only=True):
    """This node's lease is about to run out or was revoked: its groups are being stopped."""

    node: NodeName
    boot: BootId
    term: Term
    reason: Reason


@event("order_accepted")
class OrderAccepted(EventData, frozen=True, kw_only=True):
    """Recovery accepted and stored an order, and begins to carry it out."""

    group: GroupName
    node: NodeName
    action: Annotated[str, Meta(max_length=20)]
    epoch: Epoch
    intent: IntentId


@event("order_refused")
class OrderRefused(EventData, frozen=True, kw_only=True):
    """Recovery refused an order: stale epoch, expired, wrong boot, no lease."""

    group: GroupName
    node: NodeName
    action: Annotated[str, Meta(max_length=20)]
    epoch: Epoch
    intent: IntentId
    reason: Reason


@event("resource_started")
class ResourceStarted(EventData, frozen=True, kw_only=True):
    """A resource was started, and its checks passed or could not tell."""

    group: GroupName
    resource: ResourceName
    node: NodeName
    epoch: Epoch
    instance: Annotated[str, Meta(max_length=100)]
    took: Seconds
    adopted: Annotated[bool, Meta(description="found running, not restarted")] = False


@event("resource_stopped")
class ResourceStopped(EventData, frozen=True, kw_only=True):
    """A resource is confirmed stopped."""

    group: GroupName
    resource: ResourceName
    node: NodeName
    epoch: Epoch
    took: Seconds
    killed: Annotated[bool, Meta(description="it did not stop in time and was killed")] = False
    screenshot: Annotated[
        str, Meta(max_length=1000, description="the file on the node with a reset guest's screen")
    ] = ""


@event("resource_failed")
class ResourceFailed(EventData, frozen=True, kw_only=True):
    """An action on a resource failed or timed out. After a failed stop it may still run."""

    group: GroupName
    resource: ResourceName
    node: NodeName
    epoch: Epoch
    action: Annotated[str, Meta(max_length=20)]
    reason: Reason


@event("group_started")
class GroupStarted(EventData, frozen=True, kw_only=True):
    """Every resource of the group is started on this node at this epoch."""

    group: GroupName
    node: NodeName
    epoch: Epoch
    took: Seconds


@event("group_verified")
class GroupVerified(EventData, frozen=True, kw_only=True):
    """No check of the group's resources failed after the start: the service answers."""

    group: GroupName
    node: NodeName
    epoch: Epoch
    checks: Annotated[int, Meta(ge=0, description="how many checks passed")]
    took: Seconds


@event("group_stopped")
class GroupStopped(EventData, frozen=True, kw_only=True):
    """Every resource of the group is confirmed stopped on this node."""

    group: GroupName
    node: NodeName
    epoch: Epoch
    took: Seconds
    confirmed: Annotated[
        bool, Meta(description="no outage: the host made sure that nothing is left there")
    ] = False
    killed: Annotated[
        list[ResourceName], Meta(description="resources that had to be killed; none: a clean stop")
    ] = []


@event("migration_step")
class MigrationStep(EventData, frozen=True, kw_only=True):
    """A node has done a step of a guest's live migration."""

    group: GroupName
    node: NodeName
    peer: NodeName
    epoch: Epoch
    step: Annotated[
        Literal["ready", "sent", "discarded"],
        Meta(description="the target awaits the guest; the source sent it; the target gave it up"),
    ]
    took: Seconds
    reason: Reason = ""


@event("recovery_started")
class RecoveryStarted(EventData, frozen=True, kw_only=True):
    """Local recovery: the resource, and those that depend on it, are restarted on this node."""

    group: GroupName
    resource: ResourceName
    node: NodeName
    epoch: Epoch
    rule: Annotated[str, Meta(max_length=100, description="the rule; docs/rules.md lists them")]
    attempt: Annotated[int, Meta(ge=1)]
    attempts_allowed: Annotated[int, Meta(ge=1)]
    delay: Seconds
    ended: Annotated[str, prose(description="how its process ended, if known")] = ""


@event("recovery_succeeded")
class RecoverySucceeded(EventData, frozen=True, kw_only=True):
    """Local recovery restored the resource."""

    group: GroupName
    resource: ResourceName
    node: NodeName
    epoch: Epoch
    attempt: Annotated[int, Meta(ge=1)]
    took: Annotated[float, Meta(ge=0, description="seconds from the signal to restored")]


@event("recovery_exhausted")
class RecoveryExhausted(EventData, frozen=True, kw_only=True):
    """Local restarts are impossible or used up, so the decider or a person must act."""

    group: GroupName
    resource: ResourceName
    node: NodeName
    epoch: Epoch
    reason: Reason
    command: Command = ""


@event("role_command_failed")
class RoleCommandFailed(EventData, frozen=True, kw_only=True):
    """The `on_role_change` command failed. The group is not affected."""

    group: GroupName
    node: NodeName
    role: Annotated[Literal["active", "inactive"], Meta(description="the group's role here")]
    reason: Reason
