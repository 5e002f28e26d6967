"""Streams live with the voters: also those of a cluster whose other places once had them."""

import signal
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path

import msgspec
import pytest

from holdfast.bus.bus import Bus
from holdfast.bus.credentials import bus_of
from holdfast.bus.errors import BusUnavailable
from holdfast.bus.members import keepers
from holdfast.bus.store import OwnershipStore, ensure_streams
from holdfast.bus.streams import OWNERSHIP_STREAM, VOLUMES_STREAM
from holdfast.config.model import ClusterFile
from holdfast.ownership import OwnershipRecord
from tests.support.bus_servers import Servers
from tests.support.buses import led, written
from tests.support.cluster import eventually

pytestmark = pytest.mark.slow

VOTERS = ["alpha", "beta", "witness"]
BUCKETS = (OWNERSHIP_STREAM, VOLUMES_STREAM)


@pytest.fixture
async def opened() -> AsyncIterator[AsyncExitStack]:
    async with AsyncExitStack() as stack:
        yield stack


async def _started(servers: Servers, opened: AsyncExitStack, cluster: ClusterFile) -> Bus:
    """All of them, with streams, and the bus as a decider has it."""
    for place in cluster.places():
        opened.callback(servers.kill, place)
        servers.start(place, cluster)
    await servers.well()
    bus = bus_of(cluster, "alpha", "failover_decider", servers.secrets / "alpha")
    opened.push_async_callback(bus.close)
    await bus.connect()
    await ensure_streams(bus, len(cluster.cluster.voters))
    return bus


async def _write(store: OwnershipStore, epoch: int, revision: int) -> int:
    return await written(store, OwnershipRecord(group="db", epoch=epoch), revision)


async def _keepers(bus: Bus, stream: str) -> set[str]:
    info = await led(bus, stream)
    return {info["cluster"]["leader"], *(one["name"] for one in info["cluster"]["replicas"])}


async def test_records_are_written_while_a_majority_of_voters_lives(
    tmp_path: Path, opened: AsyncExitStack
) -> None:
    servers = Servers(tmp_path, VOTERS, ["gamma"])
    bus = await _started(servers, opened, servers.cluster)
    store = OwnershipStore(bus)
    revision = await _write(store, 1, 0)
    assert await _keepers(bus, OWNERSHIP_STREAM) == set(VOTERS)
    servers.kill("gamma")
    servers.kill("beta")
    await _write(store, 2, revision)


@pytest.mark.parametrize("others", [["gamma"], ["gamma", "delta"]], ids=["of four", "of five"])
async def test_streams_of_places_without_a_vote_move_to_the_voters_whole(
    tmp_path: Path, opened: AsyncExitStack, others: list[str]
) -> None:
    """Each place had JetStream once; the new configuration comes to one place after the other."""
    servers = Servers(tmp_path, VOTERS, others)
    everybody = msgspec.structs.replace(
        servers.cluster,
        cluster=msgspec.structs.replace(servers.cluster.cluster, voters=[*VOTERS, *others]),
    )
    bus = await _started(servers, opened, everybody)
    store = OwnershipStore(bus)
    revision = await _write(store, 1, 0)
    before = [await led(bus, name) for name in BUCKETS]
    servers.freeze("gamma")
    await servers.refused(bus)
    servers.send("gamma", signal.SIGCONT)
    await eventually(partial(servers.refused, bus), "one that misses an answer stays a member")
    for place in servers.cluster.places():
        servers.start(place)
        await servers.well()
    await bus.ready.wait()
    await servers.left_to_voters(bus)

    async def settled() -> bool:
        await ensure_streams(bus, len(VOTERS))
        return all([await _keepers(bus, name) == set(VOTERS) for name in BUCKETS])

    await eventually(settled, "the streams are at the voters")
    await ensure_streams(bus, len(VOTERS))
    for name, old in zip(BUCKETS, before, strict=True):
        now = await led(bus, name)
        assert now["created"] == old["created"]
        assert now["config"]["num_replicas"] == len(VOTERS)
        assert await _keepers(bus, name) == set(VOTERS)
    for place in others:
        servers.kill(place)
    servers.kill("beta")
    await _write(store, 2, revision)


async def test_a_server_that_hangs_is_not_blamed_on_its_configuration(tmp_path, opened):
    servers = Servers(tmp_path, VOTERS, [])
    bus = await _started(servers, opened, servers.cluster)
    servers.freeze("alpha")
    with pytest.raises(BusUnavailable, match="no answer in time") as raised:
        await keepers(bus.servers[:1], servers.secrets / "alpha")
    assert "bus-config" not in str(raised.value)
