"""A database under constant load outlives three outages, without a lost commit or an operator.

POSTGRES_TABLES_MIB, POSTGRES_VOLUME_GIB and POSTGRES_OFF_SECONDS set the sizes and the standby's
time off. docs/evidence/volumes-proof.md has the method, and the result at full size.
"""

import asyncio
import os
from pathlib import Path

import pytest

from tests.support import disks
from tests.support.cluster import HOSTS
from tests.support.cluster_fixture import running
from tests.system.postgres import database
from tests.system.postgres.cluster import GROUP, DatabaseCluster
from tests.system.postgres.outages import MIB, Outages, other, say
from tests.system.volumes.tools import need

TABLES = int(os.environ.get("POSTGRES_TABLES_MIB", "100")) * MIB
VOLUME = int(os.environ.get("POSTGRES_VOLUME_GIB", "2")) << 30
OFF = float(os.environ.get("POSTGRES_OFF_SECONDS", "15"))

pytestmark = pytest.mark.postgres


@pytest.mark.timeout(900 + OFF + TABLES / MIB)
async def test_no_commit_is_lost_and_no_operator_is_needed(folder: Path) -> None:
    need("rsync")
    cluster = DatabaseCluster(folder, VOLUME, default_limits=True)
    outages = Outages(cluster, TABLES)
    async with running(cluster):
        await outages.fill()
        try:
            await _three_outages(cluster, outages)
            # Only clients of the restored copy can show that it has every commit.
            last = await cluster.owner()
            with outages.phase("the owner loses power, and the restored host takes over"):
                await outages.fail_over()
        finally:
            outages.end_load()
        say(f"\n{outages.figures()}")
        assert await outages.promises.lost(cluster.server) == 0
        await cluster.server.is_sound()
        say("no commit is lost, and the database is sound")
        await outages.catch_up(last)
        assert not [str(seen) for seen in cluster.follower.seen if seen.data.get("command")]
        await cluster.command("stop", GROUP)
        await cluster.in_sync()
    sizes = [disks.allocated(copy) for copy in cluster.copies]
    say(f"the copies take {' and '.join(str(size // MIB) for size in sizes)} MiB")
    assert not disks.differences(*cluster.copies), "two copies in sync are not the same"
    database.examine(cluster.copies[0], folder / "last")


async def _three_outages(cluster: DatabaseCluster, outages: Outages) -> None:
    first = await cluster.owner()
    second = other(first)
    outages.start_load()
    with outages.phase("both copies are in sync"):
        await outages.serve()

    with outages.phase("the standby is off"):
        await cluster.kill_host(second)
        await asyncio.gather(asyncio.sleep(OFF), outages.serve())
    with outages.phase("the standby catches up"):
        await outages.catch_up(second)
    await outages.serve()

    with outages.phase("the owner loses power, and the standby takes over"):
        await outages.fail_over()
    outages.start_load()
    with outages.phase("a snapshot of the former owner is taken"):
        disk = cluster.copies[HOSTS.index(first)], cluster.local.place(first).state
        snapshot = await asyncio.to_thread(disks.Snapshot, cluster.folder / "snapshot", *disk)
        await outages.serve()
    with outages.phase("the former owner catches up"):
        await outages.catch_up(first)
    with outages.phase("both copies are in sync again"):
        await outages.serve()

    with outages.phase("the standby is off, and its disk is restored"):
        await cluster.kill_host(first)
        await asyncio.gather(asyncio.to_thread(snapshot.restore), outages.serve())
    with outages.phase("the restored standby catches up"):
        await outages.catch_up(first)
    await outages.serve()
