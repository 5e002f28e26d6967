"""What goes into the core (inputs) and what comes out of it (effects)."""

from collections.abc import Iterable
from typing import Literal

import msgspec

from holdfast.config import ClusterFile
from holdfast.events import Draft
from holdfast.failover_decider.core.state import DeviceAnswer
from holdfast.overrides import Overrides
from holdfast.ownership import OwnershipRecord
from holdfast.wire import (
    Begun,
    Claim,
    FenceRequest,
    GroupRequest,
    LeadRequest,
    LeaseTerm,
    MonitorPulse,
    Order,
    OrderReply,
    OverrideRequest,
    PreflightReply,
    RecoveryPulse,
    Refused,
    Release,
    Renew,
    ScheduleRequest,
    Suspend,
    Vote,
)

# --- inputs ----------------------------------------------------------------------------------


class Tick(msgspec.Struct, frozen=True):
    """Time has passed."""


class Frequent(msgspec.Struct, frozen=True, kw_only=True):
    """An input that comes more often the more groups move at once."""

    deferred: bool | msgspec.UnsetType = msgspec.UNSET
    """A tick follows shortly, and the groups wait for that."""


class Heartbeat(Frequent, frozen=True, kw_only=True, omit_defaults=True):
    """An input that comes several times a second."""

    routine: bool = False
    """It says that all is as before. Unless it has an effect, the groups wait for the next tick."""


class PulseHeard(Heartbeat, frozen=True):
    """A node's monitor, storage or recovery has sent a pulse."""

    pulse: MonitorPulse | RecoveryPulse


class LeaderSeen(Heartbeat, frozen=True):
    """This place's own voter changed what it knows of the leadership lease."""

    term: LeaseTerm
    promised_until: float
    successor: str = ""


class VoteReceived(Heartbeat, frozen=True):
    """A voter answered a request of ours."""

    vote: Vote


class RecordSeen(Frequent, frozen=True):
    """The ownership bucket shows a record; also how a compare-and-set of ours is confirmed."""

    record: OwnershipRecord
    revision: int


class RecordSpoiled(msgspec.Struct, frozen=True):
    """The ownership bucket holds something that is no record of this group."""

    group: str
    revision: int


class RecordsLoaded(msgspec.Struct, frozen=True):
    """Every record that existed when we began to watch has been shown."""


class BucketsChecked(msgspec.Struct, frozen=True):
    """The leader looked at the buckets of the records: they are those that this cluster had, or
    `problem` says what is wrong."""

    problem: str = ""


class WriteDone(Frequent, frozen=True):
    """A compare-and-set ended. `unknown`: it may or may not have happened; the watch will tell."""

    record: OwnershipRecord
    outcome: Literal["written", "conflict", "unknown"]
    revision: int = 0


class OverridesSeen(msgspec.Struct, frozen=True):
    """The ownership bucket shows the overrides; None: something that is none."""

    overrides: Overrides | None = msgspec.field(name="standing")
    revision: int


class OverridesWritten(msgspec.Struct, frozen=True):
    """A compare-and-set of the overrides ended, as WriteDone."""

    overrides: Overrides = msgspec.field(name="standing")
    outcome: Literal["written", "conflict", "unknown"]
    revision: int = 0


class Windows(msgspec.Struct, frozen=True):
    """The calendar: which groups' failback windows are open. Wall time ends in the shell."""

    open: frozenset[str]


class RescuesChecked(msgspec.Struct, frozen=True):
    """The silent hosts were asked for a rescue. `lasts`: the seconds for which this decider may now
    stand for leader; 0: a host has rescued a group, or none was asked yet."""

    lasts: float


class DevicesTimed(msgspec.Struct, frozen=True):
    """The agents of a node's fence devices need these seconds for one run, in the file's order."""

    node: str
    seconds: tuple[float, ...]


class Configured(msgspec.Struct, frozen=True):
    """The cluster has a new configuration, of which only what is live counts. `records`: what the
    bucket holds of groups that are new in it."""

    cluster: ClusterFile
    number: int
    records: list[RecordSeen]
    new_devices: list[str] = []
    """Nodes whose fence devices have changed, if only in options, which `cluster` lacks."""


class FenceDone(msgspec.Struct, frozen=True):
    """A fence run against one boot of a node ended."""

    node: str
    boot: str
    action: Literal["status", "off"]
    outcome: Literal["off", "on", "failed"]
    agent: str
    detail: str
    took: float
    devices: tuple[str, ...] = ()


class DevicesChecked(msgspec.Struct, frozen=True):
    """A living node's fence devices were asked for its status, each for itself."""

    node: str
    boot: str
    answers: tuple[DeviceAnswer, ...]


class DevicesDistrusted(msgspec.Struct, frozen=True):
    """Devices said off of a living node: to another place, or before this decider started."""

    node: str
    devices: tuple[str, ...]


class OrderAnswered(Frequent, frozen=True):
    """Recovery answered an order."""

    order: Order
    reply: OrderReply


class PreflightDone(Frequent, frozen=True):
    """Recovery was asked whether it could run a group, or stop it; None: it did not answer."""

    group: str
    node: str
    boot: str
    reply: PreflightReply | None = msgspec.field(name="looked")


class LeadAsked(msgspec.Struct, frozen=True):
    """An operator wants the leadership elsewhere."""

    request: LeadRequest


class Recording(msgspec.Struct, frozen=True):
    """Events cannot be recorded here, or can again. Who cannot record does not decide."""

    possible: bool
    unlogged: tuple[str, ...] = ()
    """The ids of the last step's events that did not reach the log."""


class GroupAsked(Frequent, frozen=True):
    """An operator wants something of a group; ends in one Answer with the same number."""

    number: int
    request: GroupRequest


class OverrideAsked(msgspec.Struct, frozen=True):
    """An operator wants maintenance, or failures forgotten; ends in one Answer, as GroupAsked."""

    number: int
    request: OverrideRequest


class ScheduleAsked(msgspec.Struct, frozen=True):
    """An operator schedules a switchover, or calls it off, at the Unix time `wall`; one Answer."""

    number: int
    request: ScheduleRequest
    wall: float


class WallTime(msgspec.Struct, frozen=True):
    """The Unix time, told while a scheduled switchover is due. No lease or proof rests on it."""

    seconds: float


class FenceAsked(msgspec.Struct, frozen=True):
    """An operator's confirmation about a node, its signature verified; ends in one Answer."""

    number: int
    request: FenceRequest


Input = (
    Tick
    | FenceAsked
    | GroupAsked
    | OverrideAsked
    | OverridesSeen
    | OverridesWritten
    | Windows
    | ScheduleAsked
    | WallTime
    | Configured
    | Recording
    | PulseHeard
    | LeaderSeen
    | VoteReceived
    | RecordSeen
    | RecordSpoiled
    | RecordsLoaded
    | BucketsChecked
    | WriteDone
    | FenceDone
    | DevicesChecked
    | DevicesDistrusted
    | RescuesChecked
    | DevicesTimed
    | OrderAnswered
    | LeadAsked
    | PreflightDone
)

# --- effects ---------------------------------------------------------------------------------


class Emit(msgspec.Struct, frozen=True):
    """Append an event to the event log."""

    draft: Draft


class AskVoters(msgspec.Struct, frozen=True):
    """Send a lease request to every voter; each answer comes back as VoteReceived."""

    request: Renew | Claim | Release


class Write(msgspec.Struct, frozen=True):
    """Compare-and-set an ownership record; ends in WriteDone."""

    record: OwnershipRecord
    revision: int


class WriteOverrides(msgspec.Struct, frozen=True):
    """Compare-and-set the overrides; ends in OverridesWritten."""

    overrides: Overrides = msgspec.field(name="standing")
    revision: int


class SuspendRecovery(msgspec.Struct, frozen=True):
    """Tell a node's recovery which groups are in maintenance. Repeated, so it may be lost."""

    suspend: Suspend


class RunFence(msgspec.Struct, frozen=True):
    """Run a node's fence devices; ends in FenceDone. `off` includes the check by status.

    The order is for this boot and no other, and ends at `not_after` in this place's seconds; of
    `off`, no step is begun that does not stand any more (`fencing.stands`).
    """

    node: str
    boot: str
    action: Literal["status", "off"]
    not_after: float


class CheckDevices(msgspec.Struct, frozen=True):
    """Ask each fence device of a living node for its status; ends in DevicesChecked, or in nothing
    when a real run needs the devices, or at `not_after`."""

    node: str
    boot: str
    not_after: float


class StoreDistrust(msgspec.Struct, frozen=True):
    """Devices have just said `off` of a living node, or `on`: keep that, and tell the voters."""

    node: str
    off: tuple[str, ...] = ()
    on: tuple[str, ...] = ()


class SendOrder(msgspec.Struct, frozen=True):
    """Send an order to a node's recovery; an answer comes back as OrderAnswered."""

    order: Order


class RunPreflight(msgspec.Struct, frozen=True):
    """Ask a node's recovery whether it could run a group, or stop it; ends in PreflightDone."""

    group: str
    node: str
    boot: str


class PrepareStreams(msgspec.Struct, frozen=True):
    """We lead: make sure the record's stream and the buckets exist."""


class MoveStreamLeaders(msgspec.Struct, frozen=True):
    """Keep the bus's stream leaders away from nodes that own groups."""

    away_from: frozenset[str]


class Reject(msgspec.Struct, frozen=True):
    """Count a message that changed nothing."""

    subject: str
    kind: str
    reason: str


class Answer(msgspec.Struct, frozen=True):
    """The answer to an operator."""

    number: int
    reply: Begun | Refused


Effect = (
    Answer
    | Emit
    | AskVoters
    | Write
    | WriteOverrides
    | SuspendRecovery
    | RunFence
    | CheckDevices
    | StoreDistrust
    | SendOrder
    | RunPreflight
    | PrepareStreams
    | MoveStreamLeaders
    | Reject
)


def event_ids(effects: Iterable[Effect]) -> tuple[str, ...]:
    """The ids of the events that these effects append to the log."""
    return tuple(one.draft.id for one in effects if isinstance(one, Emit))
