"""Every message, record and event of a cluster at all upper bounds fits, and can be read.

Each type is found by itself, and filled to the bounds of its annotations. A collection without a
`max_length` needs an entry in SIZES. Replies that describe the whole cluster come from the product.
"""

import pkgutil
from collections.abc import Iterator
from functools import cache, partial
from importlib import import_module
from pathlib import Path
from typing import Any

import msgspec
import pytest

from holdfast import wire
from holdfast.bus.decoding import Bad, decode
from holdfast.bus.encoding import compress_if_large, encode, encode_small
from holdfast.config import ClusterFile
from holdfast.config.load import understood
from holdfast.events import MAX_EVENT_BYTES, event_types
from holdfast.events.fields import MAX_MEMBERS
from holdfast.failover_decider.core.state import GroupView, NodeView, State, initial
from holdfast.failover_decider.inputs.codec import Snapshot, pack, unpack
from holdfast.failover_decider.status.reply import status
from holdfast.failover_decider.status.standbys import standbys
from holdfast.keys.heads import MOST_HEADS
from holdfast.kinds.setup import MOST_FILES as MOST_SETTINGS
from holdfast.lease.voter import VoterState
from holdfast.limits import MAX_GROUP_RESOURCES, MAX_GROUPS, MAX_NODES, MAX_RESOURCES, MAX_VOLUMES
from holdfast.overrides import Overrides
from holdfast.ownership import OwnershipRecord
from holdfast.prose import fitted
from holdfast.structs import replace
from holdfast.timing import PROFILES
from holdfast.volumes import VolumeRecord
from holdfast.wire import logs
from holdfast.wire.configurations import Configuration
from holdfast.wire.message import Message
from holdfast.wire.replies import StandbysReply
from holdfast.wire.volumes import VolumePulse
from tests.support.filling import Filler
from tests.support.largest import GROUPS, NODES, VOLUMES, Size, cluster_text

NOW = 1000.0
_FIELDS_BY_SIZE = [
    (MAX_NODES, "Vote.hears TryReply.nodes SurveyReply.nodes Installed.voter_lists[]"),
    (MAX_GROUPS, "OpenTrouble.groups Surveyed.unreleased RecoveryPulse.groups Suspend.groups"),
    (MAX_GROUPS, "MaintenanceRequest.seen OwnershipRecord.exempt_followers"),
    (MAX_VOLUMES, "MonitorPulse.volumes"),
    (MAX_RESOURCES, "Watch.resources Watch.processes"),
    (MAX_GROUP_RESOURCES, "GroupReport.left GroupReport.unmanaged GroupReport.unrestored"),
    (MAX_GROUP_RESOURCES, "Kill.resources GroupStopped.killed Tried.obstacles Tried.versions"),
    (MAX_GROUP_RESOURCES, "Production.resources Described.resources Described.behaviour"),
    (MAX_GROUP_RESOURCES, "Tried.files Tried.own_files Tried.kept_files"),
    (MAX_GROUPS * MAX_NODES, "TroublesReply.troubles"),
    (2 * MAX_NODES * (2 + MAX_VOLUMES // 4), "Facts.reached"),
    (MOST_HEADS, "Heads.heads"),
    (MOST_SETTINGS, "Details.settings Loaded.pending ConfigurationReply.stopped"),
    (80, "Progress.steps Result.log Facts.disks ContainerResource.environment"),
    (64, "Surveyed.running Surveyed.ports_in_use Surveyed.storage Surveyed.answers_from"),
    (64, "Details.accounts Details.mounts Details.filled Details.places Described.read"),
    (64, "Result.openings"),
    (20, "Settings.further"),
    (20, "Settings.named Behaviour.ports Behaviour.held Behaviour.named Result.untried"),
    (10, "PlaceReply.services PlaceReply.problems FactsReply.devices Installed.certificates"),
    (10, "Details.lacks GuestFit.lacks GuestFit.doubts GuestFit.not_live Facts.units"),
    (10, "System.absent Watchdog.other_users Security.profiles Certificate.names"),
    (MAX_MEMBERS - 1, "VolumePulse.members"),
    (7, "ObservationsReply.left_out"),
    (2, "Terms.promised[] WatchedProcesses.cgroups WatchedProcesses.pids"),
    (logs.MAX_BYTES // logs.MAX_FILES, "LogTail.content"),
    (2 * wire.MAX_PAYLOAD_BYTES, "SnapshotReply.packed"),
    # Strings that are shorter than their annotations say.
    (400, "Proposal.paths[] Proposal.places[]"),
    (138, "VolumePulse.socket SignalSummary.entity SignalSummary.object"),
    (64, "VolumePulse.export VolumePulse.differs_from SignalSummary.probe RestorePulse.command"),
    (20, "VolumePulse.driver VolumePulse.attached_by MemberPulse.phase MemberPulse.complete_at"),
    (32, "FoldersResource.users[key] FoldersResource.groups[key]"),
    (20, "SignalSummary.instance SignalSummary.code GroupReport.code"),
    (20, "WatchedResource.instance Details.settings[] Details.accounts[] Details.accounts[key]"),
]
SIZES = {field: size for size, fields in _FIELDS_BY_SIZE for field in fields.split()}
BUILT_BY_THE_PRODUCT = (wire.StatusReply, StandbysReply)
encode_reply = partial(encode, limit=wire.MAX_EXPANDED_BYTES)
LARGEST_HEARTBEAT = 2 * wire.MAX_MESSAGE_BYTES


def message_types() -> list[type[Message]]:
    for module in pkgutil.iter_modules(wire.__path__):
        import_module(f"{wire.__name__}.{module.name}")

    def descendants(kind: type[Message]) -> Iterator[type[Message]]:
        for child in kind.__subclasses__():
            yield child
            yield from descendants(child)

    # The messages between the storage service and its data paths do not cross the bus.
    found = {one for one in descendants(Message) if ".control." not in one.__module__}
    return sorted(found - {*BUILT_BY_THE_PRODUCT}, key=lambda kind: kind.__name__)


@cache
def filler() -> Filler:
    return Filler(SIZES)


def received(payload: bytes, kind: Any) -> Any:
    decoded = decode(payload, msgspec.json.Decoder(kind))
    assert not isinstance(decoded, Bad), decoded
    return decoded


@pytest.mark.parametrize("kind", message_types(), ids=lambda kind: kind.__name__)
def test_each_message_fits(kind: type[Message]) -> None:
    send = encode_reply if kind.__name__.endswith("Reply") else encode
    received(send(filler().fill(kind), "subject"), kind)


def test_the_list_for_the_monitor_has_every_resource() -> None:
    watch = filler().fill(wire.Watch)
    assert received(encode(watch, "subject"), wire.Watch).resources == watch.resources


@pytest.mark.parametrize(
    ("kind", "field"),
    [
        (wire.RecoveryPulse, "groups"),
        (wire.MonitorPulse, "volumes"),
        (wire.MonitorPulse, "signals"),
    ],
)
def test_a_heartbeat_stays_small_and_complete(kind: type[Message], field: str) -> None:
    pulse = filler().fill(kind)
    payload = encode_small(pulse, "subject")
    assert len(payload) <= LARGEST_HEARTBEAT
    assert len(getattr(received(payload, kind), field)) == len(getattr(pulse, field))


@pytest.mark.parametrize("kind", [OwnershipRecord, VolumeRecord, Configuration, Overrides])
def test_each_record_fits(kind: type[msgspec.Struct]) -> None:
    record = filler().fill(kind)
    if kind is Overrides:  # as the decider writes them
        marks = [replace(record.marks[0], hosts=NODES)]
        marks += [replace(one, hosts=msgspec.UNSET) for one in record.marks[1:]]
        record = fitted(replace(record, marks=marks), wire.MAX_RECORD_BYTES)
    payload = compress_if_large(msgspec.json.encode(record), wire.MAX_RECORD_BYTES)
    assert len(payload) <= wire.MAX_RECORD_BYTES
    assert received(payload, kind) == record


def test_each_event_and_state_fits() -> None:
    for kind in event_types().values():
        text = msgspec.json.encode(filler().fill(kind))
        assert len(text) <= MAX_EVENT_BYTES - 4096, kind  # the rest is for the envelope
        msgspec.json.decode(text, type=kind)


@pytest.fixture(scope="module")
def failing_cluster() -> State:
    """Return the leader's state when every node reports the worst of every group and volume."""
    cluster = understood(cluster_text(Size(), Path("/srv")).encode(), "file", new=True).cluster
    groups = {name: replace(one, nodes=NODES) for name, one in cluster.groups.items()}
    cluster = replace(cluster, groups=groups)
    state = initial(cluster, PROFILES["standard"], NODES[0], "boot", 0.0)
    nodes = {name: _failing_node(cluster, name) for name in NODES}
    views = {}
    for number, name in enumerate(GROUPS):
        failed = {node.boot: "it has failed " * 70 for node in nodes.values()}
        owner = NODES[number % MAX_NODES]
        record = filler().fill(OwnershipRecord, group=name, owner=owner, failed_starts=failed)
        views[name] = GroupView(name, record)
    overrides = replace(state.overrides, stored=filler().fill(Overrides))
    return replace(state, nodes=nodes, groups=views, overrides=overrides)


def _failing_node(cluster: ClusterFile, node: str) -> NodeView:
    """Return the node as the leader knows it from its heartbeats."""
    fill = filler().fill
    copies = []
    for name in VOLUMES:
        members = list(cluster.volumes[name].members)  # type: ignore[union-attr]
        if node in members:
            others = {} if node == members[0] else {"members": []}
            copies.append(fill(VolumePulse, volume=name, **others))
    reports = [fill(wire.GroupReport, group=name) for name in GROUPS]
    recovery, storage, monitor = (
        received(encode_small(pulse, "subject"), wire.Pulse)
        for pulse in (
            fill(wire.RecoveryPulse, node=node, groups=reports),
            fill(wire.MonitorPulse, volumes=copies),
            fill(wire.MonitorPulse, volumes=[]),
        )
    )
    return NodeView(
        node,
        boot=recovery.boot,
        heard=NOW,
        clock=NOW,
        recovery=recovery,
        recovery_heard=NOW,
        signals={"monitor": tuple(monitor.signals), "storage_replication": tuple(storage.signals)},
        volumes=tuple(storage.volumes),
    )


@pytest.mark.slow
def test_the_status_has_every_group_and_copy(failing_cluster: State) -> None:
    reply = received(encode_reply(status(failing_cluster, NOW), "subject"), wire.StatusReply)
    assert (len(reply.groups), len(reply.volumes)) == (MAX_GROUPS, MAX_VOLUMES * MAX_MEMBERS)
    assert all(len(group.differing) == MAX_NODES for group in reply.groups)
    assert all(node.signals for node in reply.nodes)


@pytest.mark.slow
def test_the_standbys_are_complete(failing_cluster: State) -> None:
    reply = received(encode_reply(standbys(failing_cluster, NOW), "subject"), StandbysReply)
    assert sum(map(len, reply.unable.values())) == MAX_GROUPS * (MAX_NODES - 1)


@pytest.mark.slow
def test_the_snapshot_fits(failing_cluster: State) -> None:
    voter = VoterState(name=NODES[0], started=0.0, max_ttl=6.5, electorate="")
    packed = pack(Snapshot(state=failing_cluster, voter=voter, now=NOW))
    reply = received(encode_reply(packed, "subject"), wire.SnapshotReply)
    assert len(unpack(reply).state.groups) == MAX_GROUPS
