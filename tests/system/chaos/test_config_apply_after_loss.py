"""A setting is changed in a real cluster while a machine has no power."""

from pathlib import Path

import pytest

from tests.support.cluster import RunningCluster
from tests.support.config_author import Operator
from tests.support.waiting import until

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.chaos]


async def test_a_leading_witness_that_has_just_died_gets_the_change_later(
    cluster: RunningCluster, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    ann = Operator(cluster, tmp_path)
    await cluster.lead_from("witness")
    await cluster.kill_host("witness")
    assert await ann.applies(ann.own.replace("[cluster]\n", "[cluster]\nfence_window = 90\n")) == 0
    assert "witness will get it after returning" in capsys.readouterr().out
    await cluster.local.place("witness").start()
    await cluster.healthy()


async def test_the_fence_device_of_a_host_that_is_down_is_changed(
    cluster: RunningCluster, tmp_path: Path
) -> None:
    ann, agent = Operator(cluster, tmp_path), 'agent = "fence_holdfast_host"'
    (standby,) = {"alpha", "beta"} - {await cluster.owner()}
    await cluster.kill_host(standby)
    assert await ann.applies(ann.own.replace(agent, f"{agent}\ntimeout = 31")) == 0
    await cluster.local.place(standby).start()
    await cluster.healthy()
    kept = cluster.local.state / "places" / standby / "recovery/cluster.toml"
    await until(lambda: "timeout = 31" in kept.read_text(), within=60)
