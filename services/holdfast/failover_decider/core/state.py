"""What a decider knows. Immutable; `decide` makes the next one.

Times are this place's own monotonic seconds. What must survive a decider is not here: it is in the
ownership records and in the voters' terms. The input journal stores the state, so a renamed field
keeps its stored `name`.
"""

from functools import cached_property
from typing import Literal

import msgspec

from holdfast.config import ClusterFile
from holdfast.lease import LEADER_LEASE, HolderState, electorate
from holdfast.overrides import Overrides
from holdfast.ownership import OwnershipRecord
from holdfast.timing import Timing
from holdfast.wire import FencedOff, GroupReport, Proof, RecoveryPulse, SignalSummary
from holdfast.wire.pulses import Diagnosed
from holdfast.wire.volumes import VolumePulse


class Cause(msgspec.Struct, frozen=True):
    """Where an event stands in its chain: what the next event gives as incident and cause."""

    incident: str
    cause: str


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


class Preflight(msgspec.Struct, frozen=True, omit_defaults=True):
    """A node's recovery was asked whether it could run a group, or stop it."""

    boot: str
    at: float
    answered: bool = False
    unable: str = ""
    held: str = ""
    not_live: str = ""


PREFLIGHT_LASTS = 10.0
"""Seconds for which an answer counts."""


class Discard(msgspec.Struct, frozen=True):
    """A node is being ordered to discard the arrival of a live migration."""

    node: str
    move: str
    order: Cause
    """The order_sent event."""
    ordered_at: float


class GroupView(msgspec.Struct, frozen=True):
    """One group: its record, and what this leader is doing about it."""

    group: str
    record: OwnershipRecord
    revision: int = 0
    writing: OwnershipRecord | None = None
    """The record that must be stored next; nothing else is done meanwhile."""
    writing_since: float = 0.0
    in_flight: bool = False
    """Whether its compare-and-set is under way; if not, it is repeated at `retry_at`."""
    retry_at: float = 0.0
    confirmed: bool = False
    """This leader stored the record itself, so no later one exists."""
    spoiled: bool = False
    """The bucket holds nonsense at `revision`; `record` is what stood before it."""
    phase_since: float = 0.0
    deciding_since: float = 0.0
    """When the need for the decision now being stored arose."""
    decide_took: float = 0.0
    """Seconds from there until it was stored: the phase `decide` of the account of time."""
    store_took: float = 0.0
    """Seconds that storing a later phase took; they count as part of that phase."""
    ordered_at: float = 0.0
    order: Cause | None = None
    """The order_sent event of the current phase."""
    takes: float = 0.0
    """How long recovery says that it may take."""
    not_taken: str = ""
    """Why recovery did not take it, when it answered last."""
    changed: Cause | None = None
    """The ownership_changed event that began the current phase."""
    done: Cause | None = None
    """The event that ended the current phase: recovery's confirmation, or a failure."""
    failing: tuple[str, ...] = ()
    """What did not come up in the start that recovery confirmed."""
    refused: tuple[str, str] = ("", "")
    """Rule and reason of the last refusal, which is said once."""
    moved_at: tuple[float, ...] = ()
    down_since: float = 0.0
    """Since when its owner says that it failed, or cannot tell; 0: it does not say so."""
    preflights: dict[str, Preflight] = msgspec.field(name="glances", default_factory=dict)
    """By node."""
    discard: Discard | msgspec.UnsetType = msgspec.UNSET
    target_awaited_since: float | msgspec.UnsetType = msgspec.UNSET
    """When this leader first found that the target could not resume the guest that has arrived."""

    def preflight(self, node: NodeView, now: float) -> Preflight | None:
        """The preflight of the node's present boot, if it is recent."""
        known = self.preflights.get(node.node)
        fresh = known is not None and known.boot == node.boot and now - known.at < PREFLIGHT_LASTS
        return known if fresh else None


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


class OverridesView(msgspec.Struct, frozen=True):
    """Maintenance and quarantine: as stored, and what this leader is storing."""

    stored: Overrides = msgspec.field(default_factory=Overrides)
    revision: int = 0
    ends: dict[str, float] = msgspec.field(default_factory=dict)
    """When each mark that ends by itself does, by its id; an estimate that can only be late."""
    writing: Overrides | None = None
    why: dict[str, tuple[Cause, str]] = msgspec.field(default_factory=dict)
    """Cause and reason for each mark that `writing` ends, by its id."""
    in_flight: bool = False
    retry_at: float = 0.0
    written_at: float = 0.0
    announced: bool = msgspec.field(name="told", default=False)
    """Whether recovery was told of groups in maintenance, so that it must be told the end."""
    announce_at: float = msgspec.field(name="tell_at", default=0.0)
    work_ended: float = 0.0
    """When work on the network ended last: a silence before says nothing of a node."""


class Redundancy(msgspec.Struct, frozen=True):
    """Whether the loss of any one node could be borne (N+1), as it was last reviewed."""

    review_at: float = 0.0
    losses: dict[str, str] = msgspec.field(default_factory=dict)
    """Why not, by the node that would be lost."""
    since: float = 0.0
    """Since when these are the nodes."""
    alarms: dict[str, Cause] = msgspec.field(name="said", default_factory=dict)
    """The signals about them, by node."""
    commands: dict[str, str] = msgspec.field(default_factory=dict)
    """What those signals asked a person to type."""


class State(msgspec.Struct, frozen=True):
    """Everything one decider knows."""

    cluster: ClusterFile
    timing: Timing
    place: str
    started: float
    leadership: HolderState
    leading: bool = False
    leading_since: float = 0.0
    election: Cause | None = None
    next_renewal: float = 0.0
    candidate_since: float = msgspec.field(name="standing_since", default=0.0)
    has_rival: bool = False
    """In this attempt, another voter has voted for its own place."""
    split_votes: int = 0
    """Attempts that were given up with a rival, since we were last elected."""
    leader: str = ""
    """Who leads according to this place's own voter."""
    leader_boot: str = ""
    stand_at: float = 0.0
    voters_heard: dict[str, float] = msgspec.field(default_factory=dict)
    silent_voters: dict[str, Cause] = msgspec.field(default_factory=dict)
    """Voters that were reported as silent, and the signal that did."""
    notices: dict[str, str] = msgspec.field(default_factory=dict)
    """What is wrong at a place without a monitor, as its voter tells with its votes."""
    silent_monitors: dict[str, Cause] = msgspec.field(default_factory=dict)
    """Nodes whose monitor was, and the signal that did."""
    records_loaded: bool = False
    buckets_checked: bool = False
    """Whether this leader knows that the buckets are those that the cluster had: before that, a
    record that is not there may be one that was lost."""
    buckets_lost: str = ""
    """What is wrong with the buckets of the records; empty: nothing, as far as is known."""
    buckets_signal: Cause | None = None
    """The signal about it."""
    recording: bool = True
    switched_off: dict[str, float] = msgspec.field(default_factory=dict)
    """When this decider last ordered a node to be switched off."""
    fenced: dict[str, float] = msgspec.field(default_factory=dict)
    """When another leader's record last told that a node is to be fenced, or was."""
    nodes: dict[str, NodeView] = msgspec.field(default_factory=dict)
    groups: dict[str, GroupView] = msgspec.field(default_factory=dict)
    overrides: OverridesView = msgspec.field(name="standing", default_factory=OverridesView)
    redundancy: Redundancy = msgspec.field(default_factory=Redundancy)
    device_checks: dict[str, DeviceCheck] = msgspec.field(name="checkups", default_factory=dict)
    """By node."""
    windows: frozenset[str] = frozenset()
    """Groups whose failback window is open now."""
    configuration: int = 0
    """The number of the one that `cluster` is; 0: none was applied, it is the place's own file."""
    configured_at: float = 0.0
    """When it was taken over."""
    diagnosed: dict[str, Diagnosed] | None = None
    """The last diagnoses, by node, group and cause. None: in the journal of an earlier version."""
    books_fence_wait: bool | msgspec.UnsetType = msgspec.UNSET
    """Unset in the journal of an earlier version, which booked the wait for a proof as `decide`."""
    rules_of_0_5: bool | msgspec.UnsetType = msgspec.UNSET
    """Unset in the journal of an earlier version, which replays without the rules added in 0.5."""
    rules_of_0_9: bool | msgspec.UnsetType = msgspec.UNSET
    """Likewise."""
    may_lead_until: float | msgspec.UnsetType = msgspec.UNSET
    """The end of the last finding that no silent host has rescued a group."""
    not_rescued: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    """The groups with a distant node that need not wait for it (`placement/sites.py`)."""
    rebuilt_at: int | msgspec.UnsetType = msgspec.UNSET
    """An epoch above all that were used before `holdfast rebuild` made new records."""
    rebuilt_on: dict[str, str] | msgspec.UnsetType = msgspec.UNSET
    """By group, the node of its first start after that."""


def initial(
    cluster: ClusterFile,
    timing: Timing,
    place: str,
    boot: str,
    now: float,
    configuration: int = 0,
) -> State:
    """A decider that has just started and knows nothing yet."""
    return State(
        cluster=cluster,
        timing=timing,
        place=place,
        started=now,
        leadership=HolderState(
            lease=LEADER_LEASE,
            holder=place,
            boot=boot,
            voters=len(cluster.cluster.all_voters()),
            ttl=timing.leader_ttl,
            margin=timing.margin,
            electorate=electorate(*cluster.cluster.voter_lists()),
            next_round=int(now * 1000) + 1,
        ),
        nodes={name: NodeView(name) for name in cluster.nodes},
        groups={name: GroupView(name, OwnershipRecord(group=name)) for name in cluster.groups},
        configuration=configuration,
        diagnosed={},
        books_fence_wait=True,
        rules_of_0_5=True,
        rules_of_0_9=True,
    )
