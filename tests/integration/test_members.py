"""Streams live with the voters: also those of a cluster whose other places once had them."""

import signal
import subprocess
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, suppress
from functools import partial
from itertools import count
from pathlib import Path

import msgspec
import pytest

from holdfast.bus.bus import Bus, BusUnavailable
from holdfast.bus.credentials import bus_of
from holdfast.bus.members import leave_to_voters
from holdfast.bus.store import OwnershipStore, ensure_streams
from holdfast.bus.streams import OWNERSHIP_STREAM, VOLUMES_STREAM
from holdfast.config.load import load
from holdfast.config.model import ClusterFile
from holdfast.console.provision.bus_config import ROUTES_FILE, render, render_routes
from holdfast.console.provision.credentials import initialise, read_register, read_route_token
from holdfast.console.sandbox.bus_health import healthy
from holdfast.console.sandbox.preflight import find_nats_server
from holdfast.ownership import OwnershipRecord
from tests.support.buses import led, written
from tests.support.cluster import eventually
from tests.support.nats import free_ports

VOTERS = ["alpha", "beta", "witness"]
BUCKETS = (OWNERSHIP_STREAM, VOLUMES_STREAM)
_numbers = count(1)


class Servers:
    """The nats-servers of a cluster file, as Holdfast configures them."""

    def __init__(self, folder: Path, voters: list[str], others: list[str]) -> None:
        net = f"127.211.{next(_numbers)}"
        client, route, monitor = free_ports(3)
        bus = f"{{ client_port = {client}, route_port = {route}, monitor_port = {monitor} }}"
        places = [
            f'[{"witnesses" if name == "witness" else "nodes"}.{name}]\naddress = "{net}.{at}"'
            f"\nbus = {bus}"
            for at, name in enumerate([*voters, *others], start=1)
        ]
        file = folder / "cluster.toml"
        head = f'[cluster]\nname = "members"\nvoters = {voters}\nfencing = "lease-only"'
        file.write_text("\n".join([head, *places]))
        self.cluster = load(file)
        self.secrets, self._folder = folder / "secrets", folder
        self._running: dict[str, subprocess.Popen[bytes]] = {}
        initialise(self.cluster, self.secrets, tls=False)

    def start(self, place: str, cluster: ClusterFile | None = None) -> None:
        """Start one, or start it again; by another cluster file, if one is given."""
        self.kill(place)
        here = self._folder / place
        here.mkdir(exist_ok=True)
        file, secrets = cluster or self.cluster, self.secrets / place
        text = render(file, place, read_register(secrets), store=str(here / "jetstream"))
        (here / "nats.conf").write_text(text)
        (here / ROUTES_FILE).write_text(render_routes(file, place, read_route_token(secrets)))
        with (here / "log").open("ab") as log:
            self._running[place] = subprocess.Popen(
                [find_nats_server(), "-c", here / "nats.conf"], stderr=log
            )

    async def well(self) -> None:
        """Return once all that run are healthy."""
        for place in self._running:
            described = self.cluster.places()[place]
            await eventually(partial(healthy, described), f"{place} is healthy")

    def kill(self, place: str) -> None:
        """As a loss of power would. Nothing if it does not run."""
        if process := self._running.pop(place, None):
            process.kill()
            process.wait(10)

    def send(self, place, number):
        self._running[place].send_signal(number)

    async def refused(self, bus):
        """Whether a place without a vote is said to keep streams still."""
        try:
            await leave_to_voters(self.cluster, bus.servers, self.secrets / "alpha")
        except BusUnavailable as error:
            return "has no vote and keeps streams" in str(error)
        return False

    async def left_to_voters(self, bus: Bus) -> None:
        """What the leading decider does, until it is done."""

        async def left() -> bool:
            with suppress(BusUnavailable):
                return await leave_to_voters(self.cluster, bus.servers, self.secrets / "alpha")
            return False

        await eventually(left, "only voters keep streams")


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
    servers.send("gamma", signal.SIGSTOP)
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
