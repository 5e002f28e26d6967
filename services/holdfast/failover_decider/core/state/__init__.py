"""What a decider knows. Immutable; `decide` makes the next one.

Times are this place's own monotonic seconds. What must survive a decider is not here: it is in the
ownership records and in the voters' terms. The input journal stores the state, so a renamed field
keeps its stored `name`.
"""

import msgspec

from holdfast.config import ClusterFile
from holdfast.failover_decider.core.state.cause import Cause
from holdfast.failover_decider.core.state.groups import Discard, GroupView, Preflight
from holdfast.failover_decider.core.state.nodes import (
    DeviceAnswer,
    DeviceCheck,
    Failure,
    Fencing,
    Newcomer,
    NodeView,
    ReportedOff,
    Sighting,
    Suspicion,
)
from holdfast.lease import LEADER_LEASE, HolderState, electorate
from holdfast.overrides import Overrides
from holdfast.ownership import OwnershipRecord
from holdfast.timing import Timing
from holdfast.wire.pulses import Diagnosed

__all__ = [
    "Cause",
    "DeviceAnswer",
    "DeviceCheck",
    "Discard",
    "Failure",
    "Fencing",
    "GroupView",
    "Newcomer",
    "NodeView",
    "OverridesView",
    "Preflight",
    "Redundancy",
    "ReportedOff",
    "Sighting",
    "State",
    "Suspicion",
    "initial",
]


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
    notice_probes: dict[str, list[str]] | msgspec.UnsetType = msgspec.UNSET
    """By voter, the probes behind its notice."""
    notice_codes: dict[str, str] | msgspec.UnsetType = msgspec.UNSET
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
    diagnosed: dict[str, Diagnosed] = msgspec.field(default_factory=dict)
    """The last diagnoses, by node, group and cause."""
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
    )
