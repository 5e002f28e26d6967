"""What a node says of itself, a few times a second: `ha.pulse.<node>`."""

from collections import Counter
from collections.abc import Iterable
from typing import Annotated, Literal

import msgspec
from msgspec import Meta

from holdfast.codes import SentCode
from holdfast.events.fields import (
    BootId,
    Epoch,
    EventId,
    GroupName,
    Health,
    IntentId,
    Layer,
    Name,
    NodeName,
    ObjectName,
    Reason,
    Term,
)
from holdfast.limits import MAX_GROUP_RESOURCES, MAX_GROUPS, MAX_VOLUMES
from holdfast.prose import Bounded, expendable, prose
from holdfast.wire.message import Message
from holdfast.wire.migrations import Transfer
from holdfast.wire.rehearsals import Standing
from holdfast.wire.volumes import VolumePulse

MAX_PULSE_SIGNALS = 64
BADNESS = {Health.FAILED: 0, Health.DEGRADED: 1, Health.UNKNOWN: 2, Health.OK: 3}


class SignalSummary(Bounded, frozen=True, kw_only=True):
    """A signal that is not ok, with the event that reported it: control never waits for a log."""

    entity: Annotated[str, Meta(max_length=300)]
    node: NodeName
    layer: Layer
    probe: Annotated[str, Meta(max_length=100)]
    state: Health
    reason: Reason
    event: EventId
    incident: EventId
    since: Annotated[float, Meta(ge=0, description="observer's monotonic seconds")]
    instance: Annotated[str, Meta(max_length=100)] = ""
    object: ObjectName = ""
    slow: bool = False
    """A check exceeded its deadline: the resource may be slow rather than broken."""
    code: SentCode = msgspec.UNSET


def select_for_pulse(signals: Iterable[SignalSummary]) -> list[SignalSummary]:
    """Return the signals that a pulse has room for, in their order.

    Recovery acts only on these, so failures that persist must not crowd out a new one. Groups,
    volumes and nodes therefore take turns, each with its newest signal first.
    """
    signals = list(signals)
    if len(signals) <= MAX_PULSE_SIGNALS:
        return signals
    turns: Counter[tuple[str, ...]] = Counter()
    ranks = {}
    for index, signal in sorted(enumerate(signals), key=lambda one: -one[1].since):
        owner = (signal.state, *signal.entity.split("/")[:2])
        turns[owner] += 1
        ranks[index] = (BADNESS[signal.state], turns[owner])
    chosen = sorted(ranks, key=ranks.__getitem__)[:MAX_PULSE_SIGNALS]
    return [signals[index] for index in sorted(chosen)]


Machine = Annotated[
    str, Meta(max_length=300, description="host name, machine id and addresses, for people")
]
"""Two machines may live under one node's name: this tells them apart. Empty: it is not told."""


class MonitorPulse(Message, frozen=True, kw_only=True, tag="monitor"):
    """Heartbeat of an observing service (the monitor, storage): all that is not ok, every time."""

    node: NodeName
    boot: BootId
    service: Name = "monitor"
    now: Annotated[float, Meta(ge=0, description="this node's monotonic seconds")]
    signals: Annotated[list[SignalSummary], Meta(max_length=MAX_PULSE_SIGNALS)] = []
    volumes: Annotated[list[VolumePulse], Meta(max_length=MAX_VOLUMES)] = []
    """The replicated volumes of which the node has a copy; only the storage service knows them."""
    machine: Machine = ""
    uptime: Annotated[float, Meta(ge=0)] | None = None
    """Seconds since this boot began; None if the sender does not say."""


class Kill(msgspec.Struct, frozen=True, kw_only=True):
    """A stop that had to kill: the resources may not have saved their data."""

    resources: Annotated[list[Name], Meta(max_length=64)]
    incident: str
    at: Annotated[float, Meta(ge=0, description="this node's monotonic seconds")]


class Diagnosed(msgspec.Struct, frozen=True, kw_only=True):
    """A cause that has been named, so that nobody names it again."""

    cause: Annotated[str, Meta(max_length=64)]
    signal: EventId
    """The event that the diagnosis rests on."""
    event: EventId
    """The `cause_diagnosed` event."""
    incident: EventId


class Instance(Bounded, frozen=True, kw_only=True, omit_defaults=True):
    """A node's own instance of the service that a group follows."""

    state: Health
    """`unknown` before its first result, and `degraded` if a check cannot tell or gets errors."""
    reason: Annotated[str, prose(200)] = ""
    since: Annotated[float, Meta(ge=0, description="this node's monotonic seconds")] = 0.0
    event: EventId | None = None
    """The signal that has reported a `failed` or `degraded` state."""
    incident: EventId | None = None

    @property
    def problem(self) -> str:
        """Why the instance is not known to work; empty if it is."""
        what = "has failed" if self.state is Health.FAILED else "is not known to work"
        return "" if self.state is Health.OK else f"its instance {what}: {self.reason}"


class GroupReport(Bounded, frozen=True, kw_only=True, omit_defaults=True):
    """What recovery reports of one group: the known `state`, never the expected one."""

    group: GroupName
    epoch: Epoch
    state: Literal["stopped", "starting", "active", "stopping", "recovering", "failed", "unknown"]
    reason: Reason = ""
    code: SentCode = msgspec.UNSET
    event: EventId | None = None
    incident: EventId | None = None
    left: Annotated[list[Name], Meta(max_length=64)] = []
    """Resources that the node's cluster file has it run in this group no more, and that may run
    there still."""
    unable: Reason = ""
    """Why the node cannot run the group, which is stopped there: a program is missing, say."""
    obstacle: Reason = ""
    """Why a start there is likely to fail: a port is taken, say. Other nodes come first."""
    stray: bool = False
    """Something of the stopped group runs there without an order; `obstacle` says what."""
    local_data: Annotated[
        dict[Name, Reason], Meta(max_length=MAX_GROUP_RESOURCES), expendable()
    ] = {}
    """By resource, the data that would stay on the node."""
    jobs: Reason = ""
    """The node's timers and cron jobs that use the group's data, and do not follow it."""
    differs: Reason | msgspec.UnsetType | None = msgspec.UNSET
    """How the node has come to differ from the owner, as the leader told it. None: it waits for a
    comparison. Unset: it has nothing to compare."""
    id_conflict: Reason | msgspec.UnsetType = msgspec.UNSET
    """An id owns data of the group and means somebody else on this node; with the remedy."""
    resumable: bool = False
    """Stopped, and by nothing but the end of the lease or an orderly shutdown of the machine."""
    unmanaged: Annotated[list[Name], Meta(max_length=64)] = []
    """Resources that the node neither starts nor stops: `managed = false`."""
    kill: Kill | None = None
    """Of the group's last stop on the node, for a day."""
    unrestored: Annotated[list[Name], Meta(max_length=64)] = []
    """Services in guests that fail, and for which recovery there has nothing left to try."""
    diagnosed: Diagnosed | None = None
    """The last cause that recovery named for the group; it counts only within its incident."""
    withheld: Diagnosed | msgspec.UnsetType = msgspec.UNSET
    """The group is active, but its checks keep failing, and no restart follows for this cause."""
    planned: bool = False
    """The group is `recovering` at an operator's request, and that is not overdue."""
    rehearsal: Standing | msgspec.UnsetType = msgspec.UNSET
    """Unset without a result, a schedule or a rehearsal that runs."""
    arrival: IntentId | msgspec.UnsetType = msgspec.UNSET
    """The live migration for which the node may hold a paused guest. The group is `stopped`."""
    transfer: Transfer | msgspec.UnsetType = msgspec.UNSET
    """Of the source of a live migration, while it sends."""
    instance: Instance | msgspec.UnsetType = msgspec.UNSET
    """Unset unless the group has `follows`."""

    @property
    def instance_failure(self) -> str:
        """Why the node's instance of the followed service has failed; empty if it has not."""
        failed = self.instance and self.instance.state is Health.FAILED
        return self.instance.problem if self.instance and failed else ""

    @property
    def unserved(self) -> str:
        """The same, but only where the group is active."""
        return self.instance_failure if self.state == "active" else ""

    def outdated_by(self, epoch: int) -> bool:
        """Whether the group runs on the node, in whole or in part, from before that epoch."""
        return self.epoch < epoch and self.state in ("starting", "active", "recovering", "failed")


class WatchdogReport(Bounded, frozen=True, kw_only=True):
    """The watchdog of a node that has one. While it is armed, the node cannot outlive its lease."""

    armed: bool
    timeout: Annotated[float, Meta(ge=0, le=60)]
    problem: Reason = ""


class RecoveryPulse(Message, frozen=True, kw_only=True, tag="hands"):
    """Heartbeat of a node's recovery service: its lease and its groups."""

    node: NodeName
    boot: BootId
    now: Annotated[float, Meta(ge=0, description="this node's monotonic seconds")]
    term: Term
    lease_valid: bool
    groups: Annotated[list[GroupReport], Meta(max_length=MAX_GROUPS)] = []
    watchdog: WatchdogReport | None = None
    looks: bool = False
    """For 1.1.0: always sent as true, or its leader skips the check before a move."""
    lease_until: Annotated[float, Meta(ge=0, description="this node's monotonic seconds")] = 0.0
    """When its lease ends, if it is not renewed."""
    lease_kept_for: Annotated[str, Meta(max_length=100)] = ""
    """The earlier boot of this node for which voters keep the lease, so that this one has none."""
    leaving: Reason = ""
    """Why nothing is started there any more: the machine goes down in order, its groups are
    stopped, and then it is silent. Empty: all is as ever."""
    machine: Machine = ""
    follows: bool = False
    """For 1.1.0: always sent as true, or its leader refuses to apply a configuration."""
    configuration: Annotated[int, Meta(ge=0)] = 0
    """The one that recovery there has taken over; 0: the node lives from its own file."""
    configuration_problem: Reason = ""
    """Why it does not use what its place keeps."""
    booting: Reason = ""
    """What the boot of the machine still waits for. Nothing is started there until it is empty."""
    virtual: bool | msgspec.UnsetType = msgspec.UNSET
    """The node has found a hypervisor below itself."""
    accounts: Annotated[str, Meta(max_length=16)] | msgspec.UnsetType = msgspec.UNSET
    """A digest of the host's users and groups with their ids. For 1.1.0: it may be unset."""


Pulse = MonitorPulse | RecoveryPulse
