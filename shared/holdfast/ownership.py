"""The ownership record of a group: owner, epoch and stored intent in one compare-and-set entry."""

from enum import StrEnum
from typing import Annotated, Literal

import msgspec
from msgspec import UNSET, Meta, UnsetType

from holdfast.events.fields import (
    BootId,
    Epoch,
    EventId,
    GroupName,
    IntentId,
    NodeName,
    Reason,
    ResourceName,
)
from holdfast.events.ownership import MoveKind
from holdfast.prose import Bounded


class Phase(StrEnum):
    """Where the group stands; docs/design/failover.md has the table of what leads where."""

    STOPPED = "stopped"
    FENCING = "fencing"
    STOPPING = "stopping"
    STARTING = "starting"
    ACTIVE = "active"
    HELD = "held"


class Intent(Bounded, frozen=True, kw_only=True):
    """A move in progress, stored before its first side effect."""

    id: IntentId
    step: IntentId
    """Idempotency key of the current order: one move may stop, start, and start again elsewhere."""
    kind: MoveKind
    target: NodeName | None
    """Where it shall run; None: nowhere, the move only stops it."""
    incident: EventId
    cause: EventId
    """The decision's event."""
    tried: Annotated[list[BootId], Meta(max_length=15)] = []
    """Boots on which this move already failed; a node that reboots may be tried again."""
    excused: Annotated[list[BootId], Meta(max_length=15)] = []
    """Boots on which a start of this move ended with the lease: each may be tried again, once."""
    origin: NodeName | None = None
    """Where it ran when an orderly move began: there it goes back if the target fails."""
    interrupted: bool = False
    """Its owner was silent before it could say that it carried out the order of a phase."""
    failure: Reason = ""
    """Why it failed last in this move, or what began it."""
    by_file: bool = False
    """Of a stop: the cluster file disabled the group, so it starts once the file enables it."""
    unplanned: bool = False
    """Of a start: the group ran, and was ended by a crash of its host or the end of a lease."""
    wish: Reason = ""
    """Why an operator wanted it, in his words."""
    diagnosis: Annotated[str, Meta(max_length=64)] = ""
    """The name of the cause, if the move follows from a fault."""
    unrestored: Annotated[list[ResourceName], Meta(max_length=64)] | UnsetType = UNSET
    """Services in guests for which recovery had nothing left to try when the move began."""
    spent: Annotated[dict[str, float], Meta(max_length=16)] = {}
    """Seconds spent in finished phases, for the timeline; carried from leader to leader."""
    live: Literal["preparing", "sending", "arrived"] | UnsetType = UNSET
    """How far a live migration is. `preparing`: the owner has had no order yet. `sending`: only the
    owner knows whether its guest still runs. `arrived`: the new owner may resume the guest."""
    paused: Annotated[float, Meta(ge=0)] | UnsetType = UNSET
    """Of `arrived`: seconds for which the guest had been paused when this was written."""


class MigrationEnd(Bounded, frozen=True, kw_only=True):
    """How a live migration ended: with a `pause`, `called_off`, or `booted`."""

    incident: EventId
    pause: Annotated[float, Meta(ge=0)] | None = None
    """Seconds from the guest's pause on the source until it was resumed on the target."""
    called_off: Reason = ""
    """Why the guest stayed where it was."""
    booted: Reason = ""
    """Why the guest's memory was lost."""
    failures: Annotated[int, Meta(ge=0)] = 0
    """Migrations that failed in a row, this one included."""


class Precaution(msgspec.Struct, frozen=True, kw_only=True):
    """A finding on a host that no further automatic move may answer."""

    boot: BootId
    signal: EventId


class OwnershipRecord(Bounded, frozen=True, kw_only=True):
    """The value stored under the group's name in `ha_ownership`."""

    group: GroupName
    epoch: Epoch = 0
    owner: NodeName | None = None
    """The node that runs it, may run it, or is being emptied of it. None: surely nobody."""
    boot: BootId | None = None
    phase: Phase = Phase.STOPPED
    intent: Intent | None = None
    reason: Reason = ""
    """Why it is held; in `fencing`, why the owner must be fenced although it is still heard; in
    `stopping`, why it was held before an operator asked for the stop once more."""
    avoid: Annotated[list[BootId], Meta(max_length=15)] = []
    """Boots on which the group failed: it does not move back there by itself."""
    failed_starts: Annotated[dict[BootId, Reason], Meta(max_length=15)] = {}
    """Why its last start failed, by boot: such a node does not count as a standby."""
    rounds: Annotated[int, Meta(ge=0)] = 0
    """How often it was tried again after it had failed on every node: so long are the pauses."""
    home: NodeName | None = None
    """Where it ran last."""
    since: EventId = ""
    """The event that proved that it runs; its id tells people the time. Empty: not known."""
    precaution: Precaution | None = None
    """Of the last decision: the finding that it moved the group away from, or in spite of which an
    operator moved the group there."""
    last_migration: MigrationEnd | UnsetType = UNSET
    """Kept until a decision that is an operator's, or is no live migration."""
    exempt_followers: dict[GroupName, Epoch] | UnsetType = UNSET
    """The groups that follow its last move although a finding speaks against that, as long as they
    have these epochs."""
    event: EventId | UnsetType = UNSET
    """The id of the first event that the write of this record owes."""

    @property
    def migration(self) -> Literal["preparing", "sending", "arrived"] | None:
        """The step of the live migration that is under way, unless its owner is being fenced."""
        if self.intent is None or self.phase == Phase.FENCING:
            return None
        return self.intent.live or None

    @property
    def ordered_down(self) -> bool:
        """Whether it is to stay down: an operator stopped it, or the cluster file disabled it."""
        return self.intent is not None and self.intent.kind == MoveKind.STOP
