"""`machine` is applied to a real cluster, whose N+1 and whatif then count that machine."""

from pathlib import Path

import pytest

from holdfast.console.commands.whatif import whatif
from tests.support.cluster import RunningCluster
from tests.support.config_author import Operator

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.chaos]


def services(cluster: RunningCluster) -> list[int]:
    names = ("recovery", "monitor", "failover_decider", "storage_replication")
    return [cluster.pid(host, name) for host in ("alpha", "beta") for name in names]


async def test_a_machine_is_named_while_the_cluster_runs(
    cluster: RunningCluster, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    ann = Operator(cluster, tmp_path)
    before, text = services(cluster), ann.own
    for table in ("[nodes.alpha]\n", "[witnesses.witness]\n"):
        assert table in text
        text = text.replace(table, f'{table}machine = "kvm1"\n')
    assert await ann.applies(text) == 0
    assert "loss of machine kvm1" in capsys.readouterr().out
    await cluster.status_where(
        lambda status: any("1 of 3 votes" in one.reason for one in status.unbearable), "N+1"
    )
    assert await whatif("machine kvm1 fails", which=ann.which) == 1
    assert await ann.applies(ann.own) == 0
    await cluster.status_where(lambda status: not status.unbearable, "N+1 as before")
    assert services(cluster) == before, "no service was restarted"
