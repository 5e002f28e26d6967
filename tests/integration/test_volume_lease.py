"""A volume that this node served before a gap in its lease, with the records on a real cluster."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from holdfast.bus.bus import Bus
from holdfast.bus.store import ensure_streams
from holdfast.local.stopping import end
from holdfast.storage_replication.core import membership
from holdfast.storage_replication.core.epochs import Mark
from holdfast.storage_replication.core.transitions import ChangeRefused
from holdfast.storage_replication.shell.epoch_store import EpochStore, StoredEpoch
from holdfast.storage_replication.shell.record_store import RecordStore
from holdfast.storage_replication.shell.replicated.lease import VolumeLease
from holdfast.structs import replace
from holdfast.volumes import VolumeRecord, VolumeStore
from holdfast.wire.volumes import NodeLease
from tests.support.buses import MakeBus
from tests.support.nats import NatsServer
from tests.support.waiting import until

WITHIN = 60.0
MARK = Mark(epoch=3, node="alpha", boot="b")


def lease(since: float, valid_until: float) -> NodeLease:
    return NodeLease(node="alpha", boot="b", since=since, valid_until=valid_until)


class Node:
    """The storage service of one node, as far as its volume goes."""

    def __init__(self, bus: Bus, folder: Path) -> None:
        self.register = RecordStore(VolumeStore(bus), lambda _: self.news.set(), lambda _: None)
        self.news = asyncio.Event()
        self.memory = EpochStore(folder)
        self.lock = asyncio.Lock()
        self.told: list[float] = []
        self.passed_on = asyncio.Event()
        self.volume_lease = VolumeLease("v", self.register, self.memory, self.lock, self._pass_on)

    def _pass_on(self) -> None:
        self.told.append(self.volume_lease.valid_until)
        self.passed_on.set()

    async def sees(self, epoch: int) -> VolumeRecord:
        """Wait for the record."""
        async with asyncio.timeout(WITHIN):
            while (record := self.register.record("v")) is None or record.epoch < epoch:
                await self.news.wait()
                self.news.clear()
        return record


@asynccontextmanager
async def serving(bus: Bus, folder: Path) -> AsyncIterator[Node]:
    """Alpha has served the volume since epoch 3, under the lease that it has held since 100."""
    await ensure_streams(bus, len(bus.servers))
    node = Node(bus, folder)
    tasks = [asyncio.create_task(one) for one in (node.register.run(), node.volume_lease.run())]
    try:
        first = membership.create("v", "uuid", 1 << 20, ["alpha", "beta"], "alpha")
        await node.register.create(replace(first, primary="alpha", epoch=MARK.epoch), within=WITHIN)
        node.memory.store("v", StoredEpoch(mark=MARK, active=True, since=100.0))
        yield node
    finally:
        await end(*tasks)


@pytest.fixture
async def node(
    nats_cluster: list[NatsServer], make_bus: MakeBus, tmp_path: Path
) -> AsyncIterator[Node]:
    async with serving(await make_bus(nats_cluster), tmp_path) as made:
        yield made


@pytest.fixture
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """No later renewal has a confirmation tried again, so the first one gets all the time."""
    monkeypatch.setattr(f"{VolumeLease.__module__}.CONFIRM_WITHIN", WITHIN)


async def test_a_lease_without_a_gap_is_passed_on_unasked(node: Node) -> None:
    before = await node.sees(3)
    node.volume_lease.renew(lease(100.0, 150.0))
    node.volume_lease.renew(lease(100.0, 151.0))
    assert node.told == [150.0, 151.0]
    node.volume_lease.renew(lease(90.0, 152.0))
    assert node.told == [150.0, 151.0], "late: of an earlier lease"
    assert node.register.record("v") is before


@pytest.mark.usefixtures("patient")
async def test_after_a_gap_the_record_is_asked_first(node: Node) -> None:
    await node.sees(3)
    node.volume_lease.renew(lease(200.0, 206.0))
    assert node.told == []
    async with asyncio.timeout(WITHIN):
        await node.passed_on.wait()
    assert node.told == [206.0]
    node.volume_lease.renew(lease(200.0, 207.0))
    assert node.told == [206.0, 207.0], "once is enough"
    assert node.memory.of("v").since == 200.0, "also for the next process"


@pytest.mark.usefixtures("patient")
async def test_what_another_node_has_taken_over_stays_shut(
    node: Node, nats_cluster: list[NatsServer], make_bus: MakeBus, tmp_path: Path
) -> None:
    record = await node.sees(3)
    async with asyncio.timeout(WITHIN), node.lock:
        # Its answer will be as late as this order: the record has changed meanwhile.
        node.volume_lease.renew(lease(200.0, 206.0))
        other = Node(await make_bus(nats_cluster), tmp_path)
        watching = asyncio.create_task(other.register.run())
        try:
            assert (await other.sees(3)).epoch == record.epoch
            await other.register.change(
                "v", lambda r: replace(r, primary="beta", epoch=4), within=WITHIN
            )
        finally:
            await end(watching)
    with pytest.raises(ChangeRefused, match="beta is its primary, at epoch 4"):
        await node.volume_lease.confirm()
    node.volume_lease.renew(lease(200.0, 207.0))
    await until(lambda: "beta is its primary" in node.volume_lease.problem, within=WITHIN)
    assert node.told == []
    assert node.memory.of("v").since == 100.0


@pytest.mark.slow
async def test_what_is_seen_to_be_another_s_is_told_of_no_lease(node: Node) -> None:
    await node.sees(3)
    node.volume_lease.renew(lease(100.0, 150.0))
    await node.register.change("v", lambda r: replace(r, primary="beta", epoch=4), within=WITHIN)
    node.volume_lease.renew(lease(100.0, 151.0))
    assert node.told == [150.0]


@pytest.mark.slow
async def test_without_a_majority_nobody_can_tell(
    node: Node, nats_cluster: list[NatsServer]
) -> None:
    await node.sees(3)
    for server in nats_cluster[1:]:
        server.kill()
    node.volume_lease.renew(lease(200.0, 206.0))
    with pytest.raises(Exception, match="could not be changed"):
        await node.volume_lease.confirm()
    assert node.told == []
