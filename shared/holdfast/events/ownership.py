"""What the decider does: leadership, fencing, decisions, ownership."""

from enum import StrEnum
from typing import Annotated

from msgspec import UNSET, Meta, UnsetType

from holdfast.events.fields import (
    BootId,
    Command,
    Epoch,
    EventId,
    GroupName,
    IntentId,
    Name,
    NodeName,
    Reason,
    ResourceName,
    Seconds,
    Term,
)
from holdfast.events.registry import EventData, event
from holdfast.prose import Bounded


class MoveKind(StrEnum):
    """What a decision is about."""

    START = "start"
    FAILOVER = "failover"
    RELOCATE = "relocate"
    SWITCHOVER = "switchover"
    FAILBACK = "failback"
    STOP = "stop"


PHASES = ("stopped", "fencing", "stopping", "starting", "active", "held")
"""Of an ownership record, in the order in which a failover goes through them."""


class Alternative(Bounded, frozen=True, kw_only=True):
    """A choice that was considered and rejected."""

    choice: Annotated[str, Meta(max_length=200)]
    rejected_because: Reason


@event("leader_elected")
class LeaderElected(EventData, frozen=True, kw_only=True):
    """A decider holds the leadership lease: from now on it decides, in this term."""

    leader: Name
    term: Term
    votes: Annotated[list[Name], Meta(max_length=15, description="voters that granted")]
    proof: Reason


@event("leader_lost")
class LeaderLost(EventData, frozen=True, kw_only=True):
    """A decider stopped leading: its lease ran out, was refused or was handed over."""

    leader: Name
    term: Term
    reason: Reason


@event("decision_made")
class DecisionMade(EventData, frozen=True, kw_only=True):
    """The decider will move or start a group. Rule, evidence and rejected alternatives included."""

    group: GroupName
    kind: MoveKind
    rule: Annotated[str, Meta(max_length=100, description="the rule; docs/rules.md lists them")]
    intent: IntentId
    source: NodeName | None
    target: NodeName | None
    epoch: Epoch
    evidence: Annotated[
        list[EventId], Meta(max_length=32, description="the events the decision rests on")
    ]
    alternatives: Annotated[list[Alternative], Meta(max_length=32)]
    live: Annotated[bool, Meta(description="a guest migrates live")] | UnsetType = UNSET
    despite: (
        Annotated[list[str], Meta(max_length=16, description="codes of the overridden findings")]
        | UnsetType
    ) = UNSET


@event("decision_refused")
class DecisionRefused(EventData, frozen=True, kw_only=True):
    """The decider declines to act on a failure or a request, and gives the reason."""

    group: GroupName | None
    node: NodeName | None
    rule: Annotated[str, Meta(max_length=100, description="the rule; docs/rules.md lists them")]
    reason: Reason
    evidence: Annotated[list[EventId], Meta(max_length=32)] = []
    command: Command = ""


@event("fence_started")
class FenceStarted(EventData, frozen=True, kw_only=True):
    """A fence agent is run for this boot of a node: `status` queries, `off` cuts the power."""

    node: NodeName
    boot: BootId
    action: Annotated[str, Meta(max_length=20, description="status or off")]
    agent: Annotated[str, Meta(max_length=200)]
    expires_in: Annotated[
        Seconds, Meta(description="time limit; the run also ends if leadership is lost")
    ] = 0.0


@event("fence_finished")
class FenceFinished(EventData, frozen=True, kw_only=True):
    """What the fence agent answered. Only `off`, confirmed by status, proves anything."""

    node: NodeName
    boot: BootId
    action: Annotated[str, Meta(max_length=20)]
    agent: Annotated[str, Meta(max_length=200)]
    outcome: Annotated[str, Meta(max_length=20, description="off, on, failed or timeout")]
    detail: Reason
    took: Seconds
    devices: Annotated[
        list[str],
        Meta(max_length=8, description="devices that answered: agent, plug and address"),
    ] = []


@event("lease_revoked")
class LeaseRevoked(EventData, frozen=True, kw_only=True):
    """A majority of voters permanently revoked a node's lease. `proof` gives the grounds."""

    node: NodeName
    boot: BootId
    term: Term
    votes: Annotated[list[Name], Meta(max_length=15)]
    proof: Annotated[str, Meta(max_length=40, description="kind of the fence proof")]
    proof_detail: Reason


@event("ownership_changed")
class OwnershipChanged(EventData, frozen=True, kw_only=True):
    """The group's ownership entry was changed by compare-and-set."""

    group: GroupName
    epoch: Epoch
    owner: NodeName | None
    previous_owner: NodeName | None
    phase: Annotated[
        str,
        Meta(
            max_length=20,
            description="phase of the ownership record",
            extra_json_schema={"enum": list(PHASES)},
        ),
    ]
    revision: Annotated[int, Meta(ge=0, description="revision of the KV entry")]


@event("order_sent")
class OrderSent(EventData, frozen=True, kw_only=True):
    """The decider orders a node's recovery to start or stop a group, or to expect its guest."""

    group: GroupName
    node: NodeName
    action: Annotated[str, Meta(max_length=20, description="start, stop, receive or discard")]
    epoch: Epoch
    intent: IntentId


@event("move_completed")
class MoveCompleted(EventData, frozen=True, kw_only=True):
    """The group is running on its target node, and its checks have passed, except for `failing`."""

    group: GroupName
    kind: MoveKind
    intent: IntentId
    node: NodeName
    epoch: Epoch
    total: Seconds
    phases: Annotated[
        dict[str, float],
        Meta(max_length=16, description="seconds in each phase: suspect, decide, fence, start"),
    ]
    failing: Annotated[
        list[ResourceName],
        Meta(max_length=64, description="services in guests that did not come up"),
    ] = []
    pause: (
        Annotated[float, Meta(ge=0, description="seconds for which a live migration paused it")]
        | UnsetType
    ) = UNSET

    @property
    def outage(self) -> float:
        """Seconds of `total` without service. A guest serves while its memory is copied."""
        if self.pause is not UNSET:
            return self.pause
        return max(0.0, self.total - sum(self.phases.get(one, 0) for one in ("prepare", "migrate")))


@event("move_failed")
class MoveFailed(EventData, frozen=True, kw_only=True):
    """A step of a move failed; what the decider does next is in its next decision."""

    group: GroupName
    kind: MoveKind
    intent: IntentId
    node: NodeName
    epoch: Epoch
    step: Annotated[str, Meta(max_length=20)]
    reason: Reason
    runs_on: (
        Annotated[bool, Meta(description="a live migration is called off: the group stays")]
        | UnsetType
    ) = UNSET


@event("group_held")
class GroupHeld(EventData, frozen=True, kw_only=True):
    """The group stays down until an operator or a change of circumstances releases it."""

    group: GroupName
    epoch: Epoch
    reason: Reason
    ordered: Annotated[bool, Meta(description="stopped on request: not an outage")] = False
    passing: Annotated[
        bool, Meta(description="it only waits for a required group or a standby that is on its way")
    ] = False
    command: Command = ""
