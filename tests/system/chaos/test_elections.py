"""Early elections on the real nats-server, with the shipped configuration."""

import asyncio
import signal
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from holdfast import clock
from holdfast.bus import elections
from holdfast.bus.bus import Bus, BusTimeout
from holdfast.bus.credentials import bus_of
from holdfast.bus.members import system_account
from holdfast.bus.store import OwnershipStore, ensure_streams
from holdfast.bus.streams import OWNERSHIP_STREAM
from holdfast.ownership import OwnershipRecord
from tests.support.bus_servers import Servers
from tests.support.buses import led, written
from tests.support.cluster import eventually

pytestmark = [pytest.mark.chaos, pytest.mark.timeout(300)]
PLACES = ["alpha", "beta", "witness"]
NEVER_BEFORE = 2.9
"""Seconds after a leader's loss before which no server stands by itself: its election time-out is
4 s at least, from a heartbeat that is 1 s old at most."""


class Cluster:
    """Three servers with the streams, and a decider's connection to each."""

    def __init__(self, servers: Servers) -> None:
        self.servers = servers
        self.buses: dict[str, Bus] = {}

    async def leader(self) -> str:
        """That of the ownership records, once the others are up to date."""
        while True:
            seen = (await led(self.buses["alpha"], OWNERSHIP_STREAM))["cluster"]
            if [one["current"] for one in seen.get("replicas", [])] == [True, True]:
                return str(seen["leader"])
            await asyncio.sleep(0.1)

    async def replace(self, lost: str, by: str) -> bool:
        async with system_account(self.buses[by].servers[:1], self.servers.secrets / by) as client:
            return await elections.replace_leader(client, lost, lambda: True)


@pytest.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[Cluster]:
    made = Cluster(Servers(tmp_path, PLACES, []))
    servers = made.servers
    async with AsyncExitStack() as stack:
        for place in PLACES:
            stack.callback(servers.kill, place)
            servers.start(place)
        await servers.well()
        for place in PLACES:
            bus = bus_of(servers.cluster, place, "failover_decider", servers.secrets / place)
            del bus.servers[1:]
            stack.push_async_callback(bus.close)
            await bus.connect()
            made.buses[place] = bus
        await ensure_streams(made.buses["alpha"], 3)
        yield made


async def test_survivors_elect_before_their_own_time_out_and_no_write_is_lost(
    cluster: Cluster,
) -> None:
    """Fails if a nats-server no longer answers the call. A stall spoils a round, so it has many."""
    revision = 0
    for epoch in range(1, 30, 2):
        lost = await cluster.leader()
        by = next(place for place in PLACES if place != lost)
        store = OwnershipStore(cluster.buses[by])
        revision = await written(store, OwnershipRecord(group="g", epoch=epoch), revision)
        began = clock.monotonic()
        cluster.servers.freeze(lost)
        await cluster.replace(lost, by)
        revision = await written(store, OwnershipRecord(group="g", epoch=epoch + 1), revision)
        if clock.monotonic() - began < NEVER_BEFORE:
            return
        cluster.servers.send(lost, signal.SIGCONT)
    pytest.fail("compare holdfast.bus.elections with raft.go of this nats-server")


async def test_a_write_that_went_to_the_lost_leader_ends_with_the_election(
    cluster: Cluster,
) -> None:
    for bus in cluster.buses.values():
        await bus.leader_changes.follow()
    lost = await cluster.leader()
    by = next(place for place in PLACES if place != lost)
    store, record = OwnershipStore(cluster.buses[by]), OwnershipRecord(group="g")
    revision = await written(store, record, 0)
    cluster.servers.freeze(lost)
    writing = asyncio.create_task(store.compare_and_set(record, revision, timeout=600.0))
    await cluster.replace(lost, by)
    (ended,) = await asyncio.gather(writing, return_exceptions=True)
    # After a stall the route to the lost server is closed, and the write is refused or stored.
    assert not isinstance(ended, BusTimeout) or "another leader was elected" in ended.problem


async def test_nothing_is_called_against_a_server_that_answers_or_in_an_unknown_version(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(elections, "ANSWER_WITHIN", 3.0)
    lost = await cluster.leader()
    by = next(place for place in PLACES if place != lost)

    async def left_alone() -> bool:
        return not await cluster.replace(await cluster.leader(), by)

    await eventually(left_alone, "a leader that answers is left alone")
    monkeypatch.setattr(elections, "ANSWER_WITHIN", 0.5)
    monkeypatch.setattr(elections, "KNOWN_VERSIONS", ("1.0.",))
    cluster.servers.freeze(lost)
    assert not await cluster.replace(lost, by)
