"""A setting is changed in a real cluster at the moment at which its leader loses power."""

from pathlib import Path

import pytest

from tests.support.cluster import RunningCluster
from tests.support.config_author import Operator

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.chaos]


async def test_a_leading_witness_that_has_just_died_gets_the_change_later(
    cluster: RunningCluster, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    ann = Operator(cluster, tmp_path)
    await cluster.lead_from("witness")
    await cluster.kill_host("witness")
    assert await ann.applies(ann.own.replace("[cluster]\n", "[cluster]\nfence_window = 90\n")) == 0
    assert "witness will get it after returning" in capsys.readouterr().out
