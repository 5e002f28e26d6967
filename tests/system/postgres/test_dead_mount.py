"""The data path dies under PostgreSQL, which fails before the monitor has tried the mount."""

import os
import signal

import pytest

from holdfast.clock import wall_time
from holdfast.local import programs
from tests.support.cluster_fixture import running
from tests.system.postgres.cluster import DatabaseCluster

pytestmark = [pytest.mark.postgres, pytest.mark.timeout(600)]


async def test_postgresql_is_not_restarted_on_the_dead_mount(folder):
    async with running(DatabaseCluster(folder)) as cluster:
        owner = await cluster.owner()
        await cluster.server.ask("create table kept as select 7 as number")
        postmaster = (folder / owner / "root/data/postmaster.pid").read_text().split()[0]
        began = wall_time()
        search = ["pgrep", "-f", f"data_path.*{folder}/{owner}/volume.raw"]
        os.kill(int((await programs.run(search, 30)).last_line), signal.SIGKILL)
        os.kill(int(postmaster), signal.SIGKILL)

        await cluster.seen("recovery_succeeded", since=began, node=owner, timeout=180)
        first = await cluster.seen("recovery_started", since=began)
        assert first.data["resource"] == "files"
        diagnosis = await cluster.seen("cause_diagnosed", since=began, response="restart")
        assert (diagnosis.data["cause"], diagnosis.data["layer"]) == (
            "filesystem_failed",
            "storage",
        )
        assert "has lost its connection to volume orders" in diagnosis.data["reason"]
        await cluster.wait_active(on=owner)
        assert await cluster.server.ask("select number from kept") == [["7"]]
        await cluster.audit()
