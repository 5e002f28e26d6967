"""What deciders answer on `ha.admin.decider`."""

from typing import Annotated, Literal

import msgspec
from msgspec import Meta

from holdfast.codes import Code, SentCode
from holdfast.events.fields import (
    Command,
    Epoch,
    EventId,
    GroupName,
    Health,
    Name,
    NodeName,
    Reason,
    Term,
)
from holdfast.events.policies import Scope
from holdfast.ownership import MigrationEnd
from holdfast.probes import explanatory
from holdfast.prose import Bounded, Prose, expendable
from holdfast.wire.message import Message
from holdfast.wire.migrations import Transfer
from holdfast.wire.pulses import Kill, SignalSummary, WatchdogReport
from holdfast.wire.volumes import VolumeStatus

MAX_SNAPSHOT_BYTES = 8 * 1024 * 1024
"""Compressed. For 1.1.0: its consoles read 47 KiB."""


def _rank_signal(signal: SignalSummary) -> tuple[bool, bool]:
    return explanatory(signal.probe), signal.state is not Health.FAILED


class NodeStatus(Bounded, frozen=True, kw_only=True):
    """One node as the leader sees it."""

    node: NodeName
    state: Literal["alive", "suspected", "dead", "unseen"]
    boot: str
    silent_for: float
    lease_valid: bool
    term: Term
    signals: Annotated[list[SignalSummary], expendable(_rank_signal)]
    watchdog: WatchdogReport | None = None
    recovery_silent_for: float = 0.0
    """Its recovery alone; `silent_for` is about everything there that beats."""
    lease_lasts: float = 0.0
    """Seconds that its lease would have lasted from its last word on, heard or not."""
    lease_kept_for: str = ""
    """The earlier boot for which voters keep its lease until announced work on the network ends."""
    leaving: Reason = ""
    """Its machine shuts down in order, or did; what it ran was stopped first."""
    configuration: int = 0
    """The one that its recovery uses; 0: the file of its place."""
    configuration_problem: Reason = ""
    command: Command = ""
    """What a person has to type for a machine that waits under its name."""
    risks: list[Reason] = []
    """What limits the proofs that it is off, if it is a virtual machine."""


class MigrationStatus(msgspec.Struct, frozen=True, kw_only=True):
    """A live migration, at the step that the ownership record names."""

    target: NodeName
    step: str
    transfer: Transfer | None = None


class GroupStatus(msgspec.Struct, frozen=True, kw_only=True):
    """One group as recorded and as its node reports it."""

    group: GroupName
    owner: str | None
    epoch: Epoch
    phase: str
    reported: str
    reason: Prose
    since: str = ""
    """Wall time since when it is active there, for people. Empty: it is not, or nobody knows."""
    stopped_by_operator: bool = False
    """An operator stopped it, or wants it stopped."""
    unmanaged: list[Name] = []
    """Resources that its owner neither starts nor stops."""
    unready: dict[Name, Prose] = {}
    """By node, why a start there would or might fail."""
    strays: dict[Name, Prose] = {}
    """By standby, what runs there of the group without an order, and the cure."""
    local_data: Annotated[dict[Name, Prose], expendable()] = {}
    """By resource, the data that a move would leave behind."""
    stranded: dict[Name, NodeName] = {}
    """By resource, the former owner on which the data of `local_data` has stayed."""
    blocked: Prose = ""
    """The first finding for which the owner could not be emptied of it; empty in a brief status."""
    id_conflicts: dict[Name, Prose] = {}
    """By node, an id that owns data and means somebody else there, with the remedy."""
    differing: dict[Name, Prose] = {}
    """By standby, how its setup has come to differ from the owner's."""
    jobs: Prose = ""
    """A timer or cron job of one of its nodes that uses its data, and does not follow it."""
    kills: dict[Name, Kill] = {}
    """By node, where its last stop had to kill."""
    failed_starts: dict[Name, Prose] = {}
    """By node, why its last start there failed."""
    command: Command = ""
    """What a person has to type for it; `reason` says what to do before."""
    storing: bool = False
    """This record is not stored yet. Until it is, every request about the group is refused."""
    migration: MigrationStatus | None = None
    """A live migration under way: the guest serves meanwhile."""
    last_migration: MigrationEnd | None = None
    """How the group's last move ended, if that was a live migration."""

    @property
    def runs(self) -> bool:
        """Whether the stored record and the owner's report both say that the group is active."""
        return self.phase == self.reported == "active" and not self.storing


class PathStatus(msgspec.Struct, frozen=True, kw_only=True):
    """One network as one node sees it: the places it does not reach over it, but over another."""

    network: Name
    node: NodeName
    lost: list[Name]


class MarkStatus(Bounded, frozen=True, kw_only=True):
    """A maintenance or a quarantine in force. `left`: seconds until it ends by itself."""

    kind: Literal["maintenance", "quarantine"]
    scope: Scope
    name: Name
    reason: Reason
    operator: str
    incident: EventId
    left: float | None
    drained: bool = False
    """Of a node: groups are kept off it, and what runs there still is seen to as ever."""
    network: bool = False
    """The network is worked on: leases last until it is over."""
    hosts: list[NodeName] = []
    """The distant hosts, whose leases alone last during work at the main site."""
    command: Command = ""


class ScheduledStatus(Bounded, frozen=True, kw_only=True):
    """A switchover that waits for its time. `obstacle`: why it would not begin if that were now."""

    group: GroupName
    target: NodeName | None
    at: str
    operator: str
    reason: Reason
    incident: EventId
    obstacle: Reason = ""
    offline: bool = False


class LossStatus(Bounded, frozen=True, kw_only=True):
    """A node whose loss could not be borne (N+1), and which groups would have no place."""

    node: NodeName
    reason: Reason
    command: Command = ""
    way_back: Command = ""
    """For a distant node, the switchover that ends this."""


class RehearsalStatus(Bounded, frozen=True, kw_only=True):
    """A standby's last rehearsal of a group, and its schedule."""

    group: GroupName
    node: NodeName
    outcome: str = ""
    """`passed`, `failed` or `cannot`; empty: there was none yet."""
    at: str = ""
    age: float | None = None
    """Seconds since `at`, by the leader's clock."""
    answered_after: float | None = None
    reason: Reason = ""
    incident: str = ""
    passed_at: str = ""
    running: bool = False
    every: float = 0.0
    overdue: Reason = ""

    def quoted_in(self, text: str) -> bool:
        """Return whether the rehearsal has failed, and the text repeats why."""
        return self.outcome == "failed" and self.reason in text


def _rank_rehearsal(rehearsal: RehearsalStatus) -> tuple[bool, bool]:
    return rehearsal.outcome != "failed", not rehearsal.overdue


class StatusReply(Message, frozen=True, kw_only=True, tag="status_reply"):
    """The cluster as its leader sees it."""

    cluster: Name
    leader: Name
    leader_term: Term
    nodes: list[NodeStatus]
    groups: list[GroupStatus]
    silent_voters: list[Name] = []
    voters_silent_for: dict[Name, float] = {}
    """Seconds since the last vote of each voter that is not missed yet; empty in a brief status."""
    notices: dict[Name, Reason] = {}
    """What is wrong at a witness, by its name."""
    notice_probes: dict[Name, list[Name]] = {}
    """By place, the probes whose problems its notice describes."""
    notice_codes: dict[Name, str] = {}
    paths: list[PathStatus] = []
    """Of every network and node; empty if there is only one network."""
    marks: list[MarkStatus] = []
    scheduled: list[ScheduledStatus] = []
    unbearable: list[LossStatus] = []
    configuration: int = 0
    """The one that the leader uses."""
    overridden: list[str] = []
    """The keys of the layout in which the leader's own file overrides the applied configuration."""
    volumes: list[VolumeStatus] = []
    loading: bool = False
    """The leader is new and has not read the records yet: it refuses requests about groups."""
    rehearsals: Annotated[list[RehearsalStatus], expendable(_rank_rehearsal)] = []
    unreported_copies: dict[Name, list[str]] = {}
    """By live node, the volumes of which neither that node nor a primary reports its copy."""

    def notice_says(self, place: str, code: Code) -> bool:
        """Return whether the place has a notice that says this."""
        return self.notice_codes.get(place) == code


class StandbysReply(Message, frozen=True, kw_only=True, tag="standbys_reply"):
    """What speaks against the nodes of each group that do not own it.

    Many groups share a reason, so each reason is sent once. A node that is not named is ready.
    """

    reasons: list[Reason]
    unable: dict[Name, dict[int, int]]
    """By group, and by the node's index in `nodes`: the index of why it may not run the group."""
    doubtful: dict[Name, dict[int, int]]
    """Likewise for a node that may run the group, but is taken only if no better one is left."""
    nodes: list[NodeName]


class Tried(Bounded, frozen=True, kw_only=True):
    """Whether one node could run a group."""

    node: NodeName
    unable: Reason = ""
    """Why it could not; empty: it could, or runs it."""
    runs: bool = False
    obstacles: list[Reason] = []
    unchecked: Annotated[list[int], Meta(max_length=32)] = []
    """The indexes of the obstacles that only say that the node could not tell."""
    versions: dict[Name, Reason] = {}
    differs: Reason | None = ""
    """How its setup has come to differ from the owner's; None if they could not be compared."""
    files: list[str] = []
    own_files: list[str] = []
    """The files that `differs` is about; of the latter, the node once had an accepted version."""
    kept_files: list[str] = []
    """The files in which the nodes differ as was accepted."""
    not_live: Reason | None = None
    """Why the guest could not migrate live from or to the node; None: the group has no such guest.
    """


class TryReply(Message, frozen=True, kw_only=True, tag="try_reply"):
    """What the nodes of a group found, in its order of preference."""

    group: GroupName
    nodes: list[Tried]


class SnapshotReply(Message, frozen=True, kw_only=True, tag="snapshot_reply"):
    """A compressed snapshot, for `holdfast whatif`; options of fence devices are left out."""

    place: Name
    packed: Annotated[bytes, Meta(max_length=MAX_SNAPSHOT_BYTES)]


class Begun(Message, frozen=True, kw_only=True, tag="begun"):
    """A request was decided and is being carried out; `incident` leads to all that follows."""

    incident: EventId
    target: NodeName | None


class Refused(Message, frozen=True, kw_only=True, tag="refused"):
    """A request that was not carried out, and why."""

    reason: Reason
    transient: bool = False
    """The obstacle passes by itself within seconds, so the request may be repeated."""
    code: SentCode = msgspec.UNSET

    @property
    def needless(self) -> bool:
        """Whether all is as the request asks."""
        return self.code == Code.NEEDLESS
