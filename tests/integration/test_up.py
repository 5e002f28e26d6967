"""Whole clusters on this machine: real servers, real processes, real permissions."""

import asyncio
import contextlib
import itertools
import os
import signal
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path

import nats
import pytest
import pytest_asyncio
from nats.aio.client import Client

from holdfast.console.provision.credentials import seed_file
from holdfast.console.provision.permissions import grant, inbox, users
from holdfast.console.sandbox.local_cluster import LocalCluster
from holdfast.errors import HoldfastError
from tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.asyncio(loop_scope="module")]

DEADLINE = 90.0
_numbers = itertools.count(1)


def cluster_file(tmp_path: Path) -> Path:
    net = f"127.{50 + os.getpid() % 150}.{next(_numbers)}"
    path = tmp_path / "cluster.toml"
    path.write_text(f"""
[cluster]
name = "up"
voters = ["alpha", "beta", "witness"]
profile = "tolerant"
fencing = "lease-only"
[nodes.alpha]
address = "{net}.1"
[nodes.beta]
address = "{net}.2"
[witnesses.witness]
address = "{net}.3"
[groups.work]
nodes = ["alpha", "beta"]
[groups.work.resources.sleeper]
kind = "process"
command = ["sleep", "600"]
""")
    return path


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[LocalCluster]:
    """One cluster for the tests that leave it ready."""
    folder = tmp_path_factory.mktemp("up")
    async with LocalCluster(cluster_file(folder), folder / "state") as started:
        await started.ready(DEADLINE)
        yield started
        sessions = [int(place.last_boot()["session"]) for place in started.places.values()]
    assert all(session_members(session) == set() for session in sessions), "all ends with it"


def pid_of(cluster: LocalCluster, place: str, service: str) -> int:
    states = cluster.place(place).services()
    return states[service].pid if service in states else 0


def session_members(session: int) -> set[int]:
    """Living processes of a session, as the kernel lists them."""
    found = set()
    for entry in Path("/proc").iterdir():
        if entry.name.isdigit():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                fields = (entry / "stat").read_text().rpartition(")")[2].split()
                if int(fields[3]) == session and fields[0] not in "ZX":
                    found.add(int(entry.name))
    return found


class Refusals:
    """A raw client that remembers what the server refused it."""

    def __init__(self, client: Client, errors: list[str]) -> None:
        self.client, self._errors = client, errors

    async def publish(self, subject: str) -> bool:
        """Whether the server took it: its refusal comes before the answer to the flush."""
        await self.client.publish(subject, b"{}")
        return await self._taken()

    async def subscribe(self, subject: str) -> bool:
        await self.client.subscribe(subject)
        return await self._taken()

    async def _taken(self) -> bool:
        # nats-py writes a flush's PING past what is still pending, so that goes out first.
        await until(
            lambda: self.client.pending_data_size == 0, within=DEADLINE, what="everything is sent"
        )
        await self.client.flush(5)
        refused = any("permissions violation" in error.lower() for error in self._errors)
        self._errors.clear()
        return not refused


@contextlib.asynccontextmanager
async def raw(cluster: LocalCluster, user: str) -> AsyncIterator[Refusals]:
    errors: list[str] = []

    async def remember(error: Exception) -> None:
        errors.append(str(error))

    place = cluster.cluster.nodes["alpha"]
    client = await nats.connect(
        f"nats://{place.address}:{place.bus.client_port}",
        nkeys_seed=str(seed_file(cluster.secrets, user)),
        inbox_prefix=inbox(user),
        error_cb=remember,
        allow_reconnect=False,
    )
    try:
        yield Refusals(client, errors)
    finally:
        await client.close()


async def test_each_user_may_do_what_its_grant_says_and_no_more(cluster: LocalCluster) -> None:
    publishable = [
        "ha.events.x", "ha.pulse.alpha", "ha.pulse.beta", "ha.lease.x", "ha.admin.x",
        "ha.commands.alpha.monitor", "ha.commands.alpha.recovery", "ha.commands.beta.recovery",
        "ha.commands.alpha.storage_replication", "$KV.ha_ownership.x",
        "$JS.API.STREAM.DELETE.HA_EVENTS", "$JS.API.STREAM.PURGE.HA_EVENTS",
        "$JS.API.STREAM.CREATE.x", "$JS.API.STREAM.INFO.HA_EVENTS", "_INBOX.x", "$SYS.x", "x",
    ]  # fmt: skip
    subscribable = [
        "ha.events.*", "ha.pulse.*", "ha.pulse.alpha", "ha.lease.alpha", "ha.lease.beta",
        "ha.commands.alpha.recovery", "ha.commands.alpha.monitor", "ha.admin.decider",
        "_INBOX.>", "_INBOX_recovery_alpha.>", "_INBOX_operator_operator.>", "$KV.>", ">", "$SYS.>",
    ]  # fmt: skip
    mine = [user for user in users(cluster.cluster) if user.partition("@")[2] in ("", "alpha")]
    assert len(mine) == 8
    for user in mine:
        allowed = grant(user)
        async with raw(cluster, user) as client:
            for subject in publishable:
                wanted = any(matches(one, subject) for one in allowed.publish)
                assert await client.publish(subject) == wanted, (user, "publish", subject)
            for subject in subscribable:
                wanted = any(matches(one, subject) for one in allowed.subscribe)
                assert await client.subscribe(subject) == wanted, (user, "subscribe", subject)


def matches(pattern: str, subject: str) -> bool:
    """Whether a subject, or all a wildcard subject stands for, lies within a pattern."""
    wanted, given = pattern.split("."), subject.split(".")
    for index, token in enumerate(wanted):
        if token == ">":
            return len(given) > index
        if index >= len(given) or given[index] == ">":
            return False
        if token != "*" and token != given[index]:
            return False
    return len(wanted) == len(given)


async def test_a_stranger_is_not_let_in(cluster: LocalCluster) -> None:
    place = cluster.cluster.nodes["alpha"]
    for port, refusal in ((place.bus.client_port, b"-ERR"), (place.bus.route_port, b"-ERR")):
        reader, writer = await asyncio.open_connection(place.address, port)
        async with asyncio.timeout(DEADLINE):
            assert (await reader.readline()).startswith(b"INFO ")
            writer.write(b'CONNECT {"verbose":false,"pedantic":false}\r\nPING\r\n')
            answer = await reader.read()
            assert refusal in answer
            assert b"Authorization" in answer
            assert b"PONG" not in answer
            writer.close()
            await writer.wait_closed()


async def test_a_service_or_server_that_dies_is_started_again(cluster: LocalCluster) -> None:
    for service in ("monitor", "nats-server"):
        await until(partial(pid_of, cluster, "alpha", service), within=DEADLINE, what=service)
        before = pid_of(cluster, "alpha", service)
        os.kill(before, signal.SIGKILL)
        await until(
            lambda: pid_of(cluster, "alpha", service) not in (0, before),  # noqa: B023
            within=DEADLINE,
            what=f"{service} runs again",
        )
        assert cluster.place("alpha").services()[service].starts >= 2
    await cluster.ready(DEADLINE)


async def test_a_killed_host_is_gone_whole_and_boots_anew(cluster: LocalCluster) -> None:
    beta = cluster.place("beta")
    first = beta.last_boot()
    session = int(first["session"])
    assert len(session_members(session)) >= 3
    await beta.kill()
    assert session_members(session) == set()
    assert not await beta.is_on()
    assert await cluster.place("alpha").is_on()
    await beta.start()
    second = beta.last_boot()
    assert second["boot_id"] != first["boot_id"]
    await cluster.ready(DEADLINE)
    with pytest.raises(HoldfastError, match="is running already"):
        await beta.start()


async def test_a_second_cluster_is_refused_before_anything_starts(
    cluster: LocalCluster, tmp_path: Path
) -> None:
    with pytest.raises(HoldfastError, match=f"in use by process {os.getpid()}"):
        await LocalCluster(cluster.config, cluster.state).start()
    elsewhere = LocalCluster(cluster.config, tmp_path / "other")
    with pytest.raises(HoldfastError, match=r"port 4222: the port is in use"):
        await elsewhere.start()
    assert not elsewhere.run_dir.exists()
