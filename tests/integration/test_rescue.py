"""A process on a shared directory is rescued, and the old places return."""

import asyncio
import os
import sys

import psutil
import pytest

from holdfast.console.sandbox.demo.processes import run
from holdfast.healthcheck import is_alive
from holdfast.rescue.mark import SUPERSEDED
from tests.support.cluster import HOSTS, SETTLE, RunningCluster, eventually
from tests.support.cluster_fixture import running
from tests.support.waiting import until
from tests.system.chaos.test_majority_lost import answers

pytestmark = [pytest.mark.slow, pytest.mark.skipif(os.geteuid() != 0, reason="needs root")]


async def test_the_standby_rescues_the_group(tmp_path):
    async with running(RunningCluster(tmp_path)) as cluster, cluster.observed():
        owner = await cluster.owner()
        [standby] = set(HOSTS) - {owner}
        variables = psutil.Process(cluster.pid(standby, "recovery")).environ().items()
        there = ["env", *(f"{name}={value}" for name, value in variables if "HOLDFAST" in name)]
        rescue = [*there, sys.executable, "-m", "holdfast.console", "rescue", "ledger", "--yes"]
        code, said = await run(rescue, timeout=SETTLE)
        assert (code, "is alive, and led by" in said) == (2, True), said

        lost = [cluster.local.place(name) for name in ("witness", owner)]
        for place in lost:
            await place.kill()
        code, said = await run(rescue, timeout=SETTLE)
        assert (code, f"ledger runs on {standby}" in said) == (0, True), said
        code, said = await run([*rescue, "--json"], timeout=SETTLE)
        assert (code, '"changed":false' in said) == (0, True), said

        for place in lost:
            await place.start()
        for place in lost:
            await until((place.state / SUPERSEDED).exists, within=SETTLE, what="it has learnt")
        await eventually(lambda: asyncio.to_thread(answers, cluster.url), "the ledger answers")
        assert await cluster.status() is None
        assert is_alive(cluster.local.place(standby).state, "recovery")
        assert await cluster.local.place(standby).is_on()
