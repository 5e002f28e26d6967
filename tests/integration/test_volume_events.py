"""Each change of a volume's record is told once, with a real server and its real permissions."""

import asyncio
import contextlib

from holdfast.bus.debts import Debts
from holdfast.bus.streams import ensure_streams
from holdfast.local.stopping import end
from holdfast.outbox import owed_events
from holdfast.outbox.outbox import Outbox
from holdfast.storage_replication.core import transitions
from holdfast.storage_replication.shell.record_store import RecordStore
from holdfast.storage_replication.shell.reports import created, set_changed
from holdfast.volumes import VolumeStore
from tests.support.buses import WITHIN, patient
from tests.support.record import assert_whole, stored
from tests.support.users import authorization, bus_as
from tests.support.volume_bucket import FIRST
from tests.support.waiting import until

USERS = ["storage_replication@alpha", "storage_replication@beta", "failover_decider@alpha"]


class Storage:
    """The parts of a storage service that write records and publish events."""

    def __init__(self, bus, folder, node):
        self.bus, self.debts = bus, Debts()
        self.outbox = Outbox(folder / node, source=f"/test/{node}/storage_replication", bus=bus)
        self.outbox.note_owed = self.debts.note
        self.records = RecordStore(VolumeStore(bus, self.debts), lambda _: None, self.outbox.emit)

    @contextlib.asynccontextmanager
    async def running(self):
        owed = owed_events.run(self.bus, self.outbox, self.debts)
        tasks = [asyncio.create_task(run) for run in (self.records.run(), self.outbox.run(), owed)]
        try:
            await asyncio.wait_for(self.records.loaded.wait(), WITHIN)
            yield self
            await until(lambda: not self.debts.due())
            assert await self.outbox.flush(WITHIN)
        finally:
            await end(*tasks)
            self.outbox.close()


@contextlib.asynccontextmanager
async def connected(make_nats, folder, permissions):
    servers = make_nats(["alpha"], permissions)
    buses = [bus_as(user, servers, folder) for user in USERS]
    try:
        for bus in buses:
            await bus.connect()
        with patient():
            await ensure_streams(buses[-1], 1)
        yield buses
    finally:
        for bus in buses:
            await bus.close()


async def write_and_die(storage):
    """Create and promote a volume. The events stay in the spool, since the outbox does not run."""
    await storage.records.create(
        FIRST, within=WITHIN, owes=lambda _, first: created(first, "alpha", None)
    )
    await promote(storage, 1)
    storage.outbox.close()


async def promote(storage, epoch):
    await storage.records.change(
        "v",
        lambda record: transitions.promote(record, "alpha", epoch, set(), "").record,
        within=WITHIN,
        owes=lambda _, after: set_changed(after, "alpha", "promoted", "alpha", None),
    )


async def test_another_host_tells_what_a_lost_one_has_stored_and_its_return_repeats_nothing(
    make_nats, tmp_path, monkeypatch
):
    monkeypatch.setattr(owed_events, "EVERY", 0.05)
    async with connected(make_nats, tmp_path, authorization(USERS, tmp_path)) as buses:
        alpha, beta, decider = buses
        await write_and_die(Storage(alpha, tmp_path, "alpha"))
        async with Storage(beta, tmp_path, "beta").running():
            pass
        told = await stored(decider)
        assert [event.type.split(".")[1] for event in told] == [
            "volume_created",
            "volume_set_changed",
        ]

        async with Storage(alpha, tmp_path, "alpha").running() as returned:
            assert await returned.outbox.flush(WITHIN)
            await promote(returned, 2)
        *earlier, last = log = await stored(decider)
        assert earlier == told
        assert_whole(log)

        store = VolumeStore(beta)
        seen = RecordStore(store, lambda _: None, lambda _: None)
        watch = asyncio.create_task(seen.run())
        await asyncio.wait_for(seen.loaded.wait(), WITHIN)
        await end(watch)
        assert [event.id for event in log if store.owes(event.id)] == [last.id]
