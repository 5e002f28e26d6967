"""`holdfast keys rotate` on a cluster with TLS, while a writer uses a replicated volume."""

import asyncio
import contextlib
import shutil
import signal
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio

from holdfast.client.connection import Unreachable, Which, connect
from holdfast.clock import wall_time
from holdfast.console.keys import distribution
from holdfast.console.keys.rotation import record
from holdfast.console.keys.rotation.plan import Phase, Step
from holdfast.console.provision import credentials
from holdfast.console.sandbox.demo.processes import run
from tests.support.cluster import HOSTS, SETTLE
from tests.support.cluster_fixture import running
from tests.support.follower import event
from tests.support.volume_cluster import VolumeCluster
from tests.support.waiting import until

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.chaos,
    pytest.mark.timeout(600),
]

HOLDFAST = [sys.executable, "-m", "holdfast.console"]
WRITES = 5
HARM = event("decision_made", "resource_stopped", "lease_lost")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[VolumeCluster]:
    """One cluster for all tests of the module. Its times outlast the stalls of a busy machine."""
    made = VolumeCluster(tmp_path_factory.mktemp("r"), member_timeout=10)
    credentials.initialise(made.local.cluster, made.local.secrets, tls=True)
    async with running(made):
        yield made


def _processes(cluster: VolumeCluster) -> dict[object, int | None]:
    found: dict[object, int | None] = {node: cluster.data_path(node) for node in HOSTS}
    for name, place in cluster.local.places.items():
        found |= {(name, service): one.pid for service, one in place.services().items()}
    return found


@contextlib.asynccontextmanager
async def _unharmed(cluster: VolumeCluster) -> AsyncIterator[None]:
    await cluster.in_sync()
    began, processes, group = wall_time(), _processes(cluster), await cluster.group()
    async with cluster.observed() as ledger:
        assert await asyncio.to_thread(ledger.wait_acknowledged, WRITES, SETTLE)
        yield
        assert await asyncio.to_thread(ledger.wait_acknowledged, WRITES, SETTLE)
    await cluster.in_sync()
    assert _processes(cluster) == processes
    assert (await cluster.group()).epoch == group.epoch
    assert not [str(seen) for seen in cluster.follower.since(began) if HARM(seen)]
    resyncs = filter(event("volume_resync_started"), cluster.follower.since(began))
    assert all(one.data["bytes"] <= 16 << 20 for one in resyncs), "of 64 MiB: what was active"


async def _rotate(cluster: VolumeCluster, *arguments: str, kill_at: str = "") -> str:
    """What the command said. `kill_at`: it is killed when it has printed that."""
    process = await asyncio.create_subprocess_exec(
        *cluster.holdfast("keys", "rotate", *arguments),
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
    )
    said = ""
    try:
        async for line in process.stdout:
            said += line.decode()
            if kill_at and kill_at in line.decode():
                process.kill()
        assert await process.wait() in ((0, -signal.SIGKILL) if kill_at else (0,)), said
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
    assert kill_at in said
    return said


async def _enters(cluster: VolumeCluster, keys: Path, user: str, timeout: float) -> bool:
    try:
        bus = await connect(cluster.local.cluster, keys, user, timeout=timeout)
    except Unreachable:
        return False
    await bus.close()
    return True


async def test_the_keys_of_a_host_are_replaced(cluster: VolumeCluster, tmp_path: Path) -> None:
    owner = await cluster.owner()
    other = next(one for one in HOSTS if one != owner)
    old = shutil.copytree(cluster.local.secrets / owner, tmp_path / owner).parent
    holder = await connect(cluster.local.cluster, old, f"monitor@{owner}", timeout=SETTLE)
    closed = asyncio.Event()
    holder.on_disconnected.append(closed.set)
    holder.on_fault = lambda _: None
    try:
        async with _unharmed(cluster):
            assert "done: replaced" in await _rotate(cluster, owner, "--yes")
            log = cluster.local.place(other).state / "storage_replication/ledger/data_path.log"
            await until(lambda: f"of '{owner}' is closed" in log.read_text(), what="the old link")
        await asyncio.wait_for(closed.wait(), SETTLE)
    finally:
        await holder.close()
    assert not await _enters(cluster, old, f"monitor@{owner}", 1)


async def test_a_clock_that_is_ahead_changes_no_key(cluster: VolumeCluster) -> None:
    if not shutil.which("faketime"):
        pytest.skip("install faketime")
    keys = cluster.local.secrets
    ahead = ["env", "FAKETIME_DONT_FAKE_MONOTONIC=1", "NO_FAKE_STAT=1", "faketime", "-f", "+2h"]
    before = {one: one.read_bytes() for one in keys.rglob("*") if one.is_file()}
    for command in (("keys", "rotate", "--all", "--yes"), ("operator", "add", "bob")):
        code, said = await run([*ahead, *cluster.holdfast(*command)], timeout=SETTLE)
        assert (code, "2.0 h behind" in " ".join(said.split())) == (2, True), said
    assert {one: one.read_bytes() for one in keys.rglob("*") if one.is_file()} == before


async def test_everything_is_replaced_although_the_command_is_killed(
    cluster: VolumeCluster, tmp_path: Path
) -> None:
    keys = cluster.local.secrets
    for command in (("operator", "add", "ann"), ("volume", "clients", "add", "backup")):
        code, said = await cluster.command(*command)
        assert code == 0, said
    old = shutil.copytree(keys, tmp_path / "old")
    async with _unharmed(cluster):
        await _rotate(cluster, "--all", "--yes", kill_at="alpha: trust")
        said = await _rotate(cluster, "--all", "--yes")
        assert "Paused" in said
        assert all(str(keys / one) in said for one in ("reader", "operator@ann", "nbd@backup"))
        ann = shutil.copytree(keys / "operator@ann", tmp_path / "ann")
        assert record.read(keys).done[-1] == Step(Phase.HAND_OUT)
        fetched = shutil.copytree(keys / "reader", tmp_path / "fetched/reader").parent
        assert await _enters(cluster, old, "reader", SETTLE)
        assert await _enters(cluster, fetched, "reader", SETTLE)
        code, said = await cluster.command("keys", "rotate", "--token", "--yes")
        assert (code, "another rotation is unfinished" in said) == (2, True)

        await _rotate(cluster, "--finish", kill_at="alpha: use")
        await _rotate(cluster, "--all", "--yes", kill_at="alpha: drop")
        if record.read(keys) is not None:
            assert "done: replaced" in await _rotate(cluster, "--all", "--yes")
    assert await _enters(cluster, fetched, "reader", SETTLE)
    for user in ("reader", "operator"):
        assert not await _enters(cluster, old, user, 1)
    code, said = await run([*HOLDFAST, "switchover", "ledger", "-s", str(ann)], timeout=SETTLE)
    assert code == 0, said
    await cluster.in_sync()
    await cluster.audit()


async def test_a_manual_setup_is_told_what_to_copy(cluster: VolumeCluster, tmp_path: Path) -> None:
    """With a key folder that is not where the places read theirs."""
    keys = shutil.copytree(cluster.local.secrets, tmp_path / "keys")
    old = shutil.copytree(keys, tmp_path / "old")
    which = ["--config", str(cluster.local.config), "--secrets", str(keys)]
    rotate = [*HOLDFAST, "keys", "rotate", "reader", "--yes", "--no-pause", *which]
    live = distribution.find(Which(state=cluster.local.state))
    code, said = await run(rotate, timeout=SETTLE)
    for place in ("witness", *HOSTS) * 2:
        assert (code, f"copy the files of {keys / place}" in said) == (1, True), said
        shutil.copytree(keys, live.path, dirs_exist_ok=True, ignore=lambda *_: ["rotation.d"])
        assert (await distribution.distribute(live, [place])).done == [place]
        code, said = await run([*rotate, "--copied"], timeout=SETTLE)
    assert code == 0, said
    assert await _enters(cluster, keys, "reader", SETTLE)
    assert not await _enters(cluster, old, "reader", 1)
