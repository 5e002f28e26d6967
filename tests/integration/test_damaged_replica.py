"""One flipped bit in a record on one of three real nats-servers."""

import asyncio
import contextlib

import pytest

from holdfast.bus import replicas
from holdfast.bus.errors import BusError
from holdfast.bus.store import OWNERSHIP_STREAM, OwnershipStore, ensure_streams
from holdfast.bus.subjects import OWNERSHIP_BUCKET
from holdfast.bus.watch import replica_is_damaged
from holdfast.local.stopping import end
from holdfast.ownership import OwnershipRecord
from tests.support.buses import WITHIN, lead_from, writable, written
from tests.support.nats import flip_bit_of_record
from tests.support.waiting import until

pytestmark = pytest.mark.slow


@pytest.fixture(params=[("first", "ledger", "ledger", "last"), ("ledger", "ledger")])
def revisions(request):
    """The group and the revision of each write. JetStream reads a single key differently."""
    return [(group, revision) for revision, group in enumerate(request.param, 1)]


@pytest.fixture
async def bus(nats_cluster, make_bus, revisions):
    """A bus whose witness has a damaged record of the group `ledger`."""
    alpha, _, witness = nats_cluster
    bus = await make_bus([alpha])
    await ensure_streams(bus, 3)
    await writable(bus, OWNERSHIP_BUCKET)
    current = {}
    for group, revision in revisions:
        record = OwnershipRecord(group=group, epoch=revision)
        current[group] = await written(OwnershipStore(bus), record, current.get(group, 0))
    await until(lambda: witness.has_stored(OWNERSHIP_STREAM, f'"epoch":{revision}'.encode()))
    witness.stop()
    flip_bit_of_record(witness.folder, OWNERSHIP_STREAM, "ledger")
    witness.start()
    await lead_from(bus, OWNERSHIP_STREAM, "witness")
    return bus


async def damaged(bus, server):
    async with asyncio.timeout(WITHIN):
        while True:
            with contextlib.suppress(BusError):
                if (found := await replica_is_damaged(bus, OWNERSHIP_BUCKET, server)) is not None:
                    return found


async def watched(bus):
    """The revisions that a new watch has shown when it first calls itself loaded."""
    seen, loaded = {}, asyncio.Event()
    store = OwnershipStore(bus)
    watch = asyncio.create_task(
        store.watch(lambda record, revision: seen.update({record.group: revision}), loaded.set)
    )
    try:
        await asyncio.wait_for(loaded.wait(), WITHIN)
        return dict(seen)
    finally:
        await end(watch)


async def test_a_damaged_replica_is_found_and_hides_and_blocks_nothing(bus, revisions):
    found = [await damaged(bus, server) for server in ("alpha", "beta", "witness")]
    assert found == [False, False, True]
    # Each watch gets the damaged replica with a chance of one in three.
    assert await asyncio.gather(*(watched(bus) for _ in range(20))) == [dict(revisions)] * 20

    changed = OwnershipRecord(group="ledger", epoch=9)
    assert await written(OwnershipStore(bus), changed, dict(revisions)["ledger"]) > len(revisions)


async def test_a_server_can_be_spared_only_while_the_others_are_a_majority(nats_cluster, make_bus):
    async def await_spared(wanted):
        async with asyncio.timeout(WITHIN):
            while True:
                with contextlib.suppress(BusError):
                    streams = await replicas.reports(bus)
                    if wanted == {
                        server.name
                        for server in nats_cluster
                        if all(replicas.can_spare(report, server.name) for report in streams)
                    }:
                        return
                await asyncio.sleep(0.2)

    bus = await make_bus(nats_cluster[:1])
    await ensure_streams(bus, 3)
    await await_spared({"alpha", "beta", "witness"})
    nats_cluster[2].stop()
    await await_spared({"witness"})
