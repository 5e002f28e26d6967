"""Restores through real data paths: an async volume, and a copy that was never complete."""

import asyncio
import os

import pytest

from holdfast.bus.store import ensure_streams
from holdfast.ids import uuid7
from holdfast.storage_replication.blocks.smallfile import FolderStore, SmallFile
from holdfast.storage_replication.disk import superblock
from holdfast.storage_replication.shell.reports import Cause
from holdfast.storage_replication.shell.restore.job import Job
from holdfast.structs import replace
from holdfast.wire.restores import RestoredVolume, RestoreVolumes
from tests.integration.test_volume_catch_up import release, write_without
from tests.support.cluster_fixture import running
from tests.support.restores import exported, manifest_of
from tests.support.volume_agents import SIZE, VOLUME, WITHIN, hosts
from tests.support.volume_cluster import VolumeCluster
from tests.support.waiting import until

pytestmark = pytest.mark.chaos
CONTENT = os.urandom(3 << 20)


@pytest.fixture
async def bus(nats_cluster, make_bus):
    made = await make_bus(nats_cluster)
    await ensure_streams(made, len(made.servers))
    return made


def job_on(host, image):
    request = RestoreVolumes(
        id=uuid7(),
        group="g",
        volumes=[RestoredVolume(volume=VOLUME, size=len(CONTENT), epoch=host.record.epoch)],
        cut_at=manifest_of({VOLUME: 1}).cut_at.isoformat(),
        operator="ana",
    )
    return Job(request, [host.agent], image, Cause(uuid7(), uuid7()))


async def restore(host, folder):
    job = job_on(host, exported(folder / "image.tar", {VOLUME: CONTENT}))
    await job.run()
    assert job.reply().state == "done", job.reply()
    assert host.disk.read_bytes() == CONTENT.ljust(SIZE, b"\0")


async def test_a_group_on_an_async_volume_goes_back_to_its_node(tmp_path):
    async with running(VolumeCluster(tmp_path, size="16MiB", mode="async")) as cluster:
        owner = await cluster.owner()
        await cluster.in_sync("following")
        code, said = await cluster.command("volume", "export", "ledger", f"{tmp_path}/one.tar")
        assert code == 0, said
        async with cluster.observed() as ledger:
            assert await asyncio.to_thread(ledger.wait_acknowledged, 5, WITHIN)
        options = ["--on", "beta" if owner == "alpha" else "alpha", "--from", f"{tmp_path}/one.tar"]
        code, said = await cluster.command("volume", "restore", "ledger", *options, "--yes")
        assert code == 0, said
        assert (await cluster.seen("volume_restored")).data["changed"]
        assert (await cluster.wait_active()).owner == owner
        await cluster.in_sync("following")


async def test_a_lone_copy_that_is_inconsistent_and_stale_is_restored(bus, tmp_path):
    async with hosts(bus, tmp_path, "alpha", "beta") as made:
        alpha, beta = made.values()
        await write_without(alpha, beta)
        await release(alpha)
        await alpha.end()
        store = FolderStore(beta.place.folder, SmallFile)
        own = superblock.load(store, "beta")
        superblock.save(store, replace(own, resyncing=True, fallback=False, stale=True))
        beta.start()
        await until(beta.agent.supervisor.ready.is_set, within=WITHIN, what="beta runs")
        await restore(beta, tmp_path)
        await beta.lead(beta.record.epoch + 1)
        alpha.start()
        await beta.counts("alpha", "beta")
        assert alpha.disk.read_bytes() == beta.disk.read_bytes()


async def test_recovery_can_neither_activate_nor_disturb_a_restore(bus, tmp_path):
    async with hosts(bus, tmp_path, "alpha", "beta") as made:
        alpha, beta = made.values()
        await (in_use := job_on(alpha, tmp_path)).run()
        assert ("in use" in in_use.reply().problem, alpha.record.restoring) == (True, None)
        await release(alpha)
        job = job_on(alpha, None)
        restoring = asyncio.create_task(job.run())
        _, command = await asyncio.open_unix_connection(job.reply().socket)
        socket = alpha.place.folder / "restore.sock"
        await until(lambda: socket.exists() and beta.record.restoring, within=WITHIN, what="marked")
        await release(alpha)
        assert socket.exists()
        for host in (alpha, beta):
            assert "restore" in (await host.agent.order(host.activate(9))).error
        command.close()
        await restoring
        assert "not ended" in (await alpha.agent.order(alpha.activate(10))).error
        assert not socket.exists()
