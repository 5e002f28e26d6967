"""What a decider knows of a node: its boots, its pulses, a suspicion, and its fence devices."""

from functools import cached_property
from typing import Literal

import msgspec

from holdfast.failover_decider.core.state.cause import Cause
from holdfast.lease import HolderState
from holdfast.wire import FencedOff, GroupReport, Proof, RecoveryPulse, SignalSummary
from holdfast.wire.volumes import VolumePulse


class Fencing(msgspec.Struct, frozen=True):
    """One fence run against a suspected node; at most one at a time."""

    action: Literal["status", "off"]
    started: Cause
    """The fence_started event, and its incident."""


class ReportedOff(msgspec.Struct, frozen=True):
    """A fence device says that the node is off; its own silence has to bear that out."""

    proof: FencedOff
    finished: Cause = msgspec.field(name="said")
    """The fence_finished event."""
    action: Literal["status", "off"]
    clock: float
    """What the node's own clock showed then, or a little less."""


class Suspicion(msgspec.Struct, frozen=True):
    """A node has fallen silent. It ends with the node heard again, or with a proof of its death."""

    cause: Cause = msgspec.field(name="trail")
    """The node_suspected event."""
    signal: str
    """The health signal on which it rests."""
    since: float
    """When it was last heard."""
    raised: float
    recovery_only: bool = msgspec.field(name="hands_only", default=False)
    """Its monitor still beats, but its recovery, which alone could stop its groups, does not."""
    fencing: Fencing | None = None
    next_fence: float = 0.0
    failures: int = 0
    next_poll: float = msgspec.field(name="next_look", default=0.0)
    polls: int = msgspec.field(name="looks", default=0)
    """`off` may be ordered again at `next_fence`, `status` at `next_poll`; in vain so often."""
    last_answer: str = ""
    """Why the last fence run proved nothing."""
    unended: Cause | None = None
    """The signal that its watchdog has not acted."""
    reported_off: ReportedOff | None = msgspec.field(name="said_off", default=None)
    """Kept when it is the proof: a pulse that was sent later takes that back."""
    contradicted: bool = False
    """One did, and it was told."""
    allowed: bool = False
    """An operator lets it be switched off although many others are."""
    proof: Proof | None = None
    proof_cause: Cause | None = msgspec.field(name="proof_trail", default=None)
    rebooting: float = 0.0
    """When its new boot was last heard, waiting for the lease."""
    taken_at: float = 0.0
    """When a majority had taken its lease away; a watchdog counts from then on at the latest."""


class Failure(msgspec.Struct, frozen=True):
    """Something went wrong on a node: the node was lost, or a group failed there."""

    at: float
    what: str
    """Told to people; the same thing within a short time counts once."""
    group: str = ""
    """The group that failed; empty: the node itself."""


class Sighting(msgspec.Struct, frozen=True):
    """A pulse of a boot that is not believed yet."""

    boot: str
    clock: float
    heard: float


class Newcomer(msgspec.Struct, frozen=True):
    """Another boot that beats under a node's name: after a reboot, or on a copy of its machine."""

    boot: str
    since: float
    heard: float
    clock: float
    """What the known boot's own clock showed at `since`, or a little less."""
    waiting: float = 0.0
    """Since when newcomers wait for the lease; one that boots again and again began once."""
    machine: str = ""
    """What it says of its machine."""
    again: Sighting | None = None
    """The first of the pulses that the known boot seems to have sent since."""
    beside: float = 0.0
    """When both were last seen to live. 0: they never were."""
    free_at: float = 0.0
    """When a majority had given the known boot's lease away, to this one or to nobody."""
    alarm: Cause | None = msgspec.field(name="said", default=None)
    """The alarm about the two."""
    command: str = ""
    """What that alarm asked a person to type."""


class NodeView(msgspec.Struct, frozen=True, dict=True):
    """One node as its pulses show it."""

    node: str
    boot: str | None = None
    boot_since: float = 0.0
    """Since when this boot is believed in, or known from a record."""
    sighting: Sighting | None = None
    """The first of the pulses that another boot seems to send."""
    newcomer: Newcomer | None = None
    """Another boot that surely beats."""
    held: bool = False
    """Whether this boot was seen to hold the node's lease, or is named by a record."""
    machine: str = ""
    """What it says of its machine."""
    heard: float = 0.0
    clock: float = 0.0
    """The node's own clock at `heard`, or less. 0: never heard, so its boot is that of a record."""
    recovery: RecoveryPulse | None = msgspec.field(name="hands", default=None)
    recovery_heard: float = msgspec.field(name="hands_heard", default=0.0)
    monitor_heard: float = 0.0
    outlived: bool = False
    """It was heard when its armed watchdog should have ended it; its recovery was not, since."""
    signals: dict[str, tuple[SignalSummary, ...]] = msgspec.field(default_factory=dict)
    """By observing service."""
    volumes: tuple[VolumePulse, ...] = ()
    """What its storage service last said of the copies there."""
    seen: Cause | None = None
    suspicion: Suspicion | None = None
    revocation: HolderState | None = None
    """Votes on taking this boot's lease away."""
    off: str = ""
    """An earlier boot that is proven to be off. Its lease, promised until work on the network ends,
    is this boot's: recovery is told, and says so to the voters."""
    makes_way_until: float = 0.0
    """Until when they are not asked for: the lease is the new boot's to take."""
    revoked: Cause | None = None
    """The lease_revoked event: no majority will renew this boot's lease again."""
    well_since: float = 0.0
    """Since when this boot beats, holds its lease and has no complaints. 0: it is not well."""
    sound_since: float = 0.0
    """Since when its monitor is heard and shows no failing layer; 0 if that is not so."""
    failures: tuple[Failure, ...] = ()
    """Of all its boots, the oldest first."""
    booted: float | None = None
    """When this boot began, if its monitor says so."""

    def copy(self, volume: str) -> VolumePulse | None:
        """What the node last said of its copy of a replicated volume."""
        return self._copies.get(volume)

    @property
    def proof(self) -> Proof | None:
        """That its boot is over; None: there is none, or nothing is held against it."""
        return self.suspicion.proof if self.suspicion is not None else None

    def report(self, group: str) -> GroupReport | None:
        """What the node's recovery last said of a group."""
        return self.reports.get(group)

    @cached_property
    def reports(self) -> dict[str, GroupReport]:
        """By group. Each step of the core looks up every group at every node."""
        return {one.group: one for one in self.recovery.groups[::-1]} if self.recovery else {}

    @cached_property
    def arrivals(self) -> dict[str, str]:
        """By group, the live migration for which the node may hold a paused guest."""
        return {group: one.arrival for group, one in self.reports.items() if one.arrival}

    @cached_property
    def _copies(self) -> dict[str, VolumePulse]:
        return {one.volume: one for one in self.volumes[::-1]}


class DeviceAnswer(msgspec.Struct, frozen=True):
    """What one fence device said of a node that lives."""

    device: str
    """Agent, plug and address."""
    outcome: Literal["off", "on", "failed"]
    detail: str = ""


class DeviceCheck(msgspec.Struct, frozen=True):
    """What this place knows of a living node's fence devices (`nodes/device_checks.py`)."""

    due: float
    """When they are asked next."""
    asking_until: float = 0.0
    answered_at: float = 0.0
    """When they answered what is not judged yet."""
    answers: tuple[DeviceAnswer, ...] = ()
    """Those that were not `on`."""
    lied: tuple[str, ...] = ()
    """Devices that said off of it last time."""
    problem: str = ""
    alarm: Cause | None = msgspec.field(name="said", default=None)
    """The signal about it."""
    boot: str | msgspec.UnsetType = msgspec.UNSET
    """The boot of a virtual machine that was asked about last."""
