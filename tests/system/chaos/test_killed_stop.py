"""A stop that had to kill is reported by the command, the record and `status`."""

import pytest

from holdfast.console.sandbox.demo.processes import run
from tests.support.cluster import RunningCluster
from tests.support.cluster_fixture import running
from tests.support.waiting import until

pytestmark = pytest.mark.chaos

CACHE = """
[groups.ledger.resources.cache]
kind = "process"
command = ["/bin/sh", "-c", "[ {{node}} = beta ] || trap '' TERM; touch {up}; exec sleep 1000"]
stop_timeout = 2
"""
KILLED = "processes had to be killed to stop cache of group ledger on alpha"


async def test_the_operator_is_told_of_a_kill_and_not_of_a_clean_stop(tmp_path):
    up = tmp_path / "up"
    async with running(RunningCluster(tmp_path, extra=CACHE.format(up=up))) as cluster:

        async def output(*words):
            code, said = await run(cluster.holdfast(*words), timeout=90)
            assert code == 0, said
            return " ".join(said.split())

        await until(up.exists)
        assert KILLED in await output("switchover", "ledger", "--to", "beta")
        assert "killed" not in await output("stop", "ledger")
        assert KILLED in await output("status")
        record = await output("events", "--since", "10m", "--group", "ledger")
        assert "but cache had to be killed" in record
        assert "stopped cleanly on beta" in record
