"""A setting that restarts recovery, on hosts whose watchdogs would not bear a slow restart."""

from pathlib import Path

import pytest

from holdfast.console.sandbox.demo.processes import run
from tests.support.cluster import HOSTS
from tests.system.fencing.test_watchdog import Guarded, guarded  # noqa: F401

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.fencing,
    pytest.mark.timeout(400),
]


async def test_groups_move_only_with_the_flag(guarded: Guarded, tmp_path: Path) -> None:  # noqa: F811
    cluster, (owner, other) = guarded.cluster, await guarded.hosts()
    before, file = await cluster.group(), tmp_path / "new.toml"
    text = cluster.local.config.read_text()
    file.write_text(text.replace("[cluster]\n", "[cluster]\ngroup_port = 29871\n"))
    apply = cluster.holdfast("config", "apply", str(file), "--yes")
    code, said = await run(apply, timeout=120)
    assert (code, "give --move-if-needed" in said) == (1, True), said
    assert (await cluster.group()).epoch == before.epoch

    code, said = await run([*apply, "--move-if-needed"], timeout=300)
    assert code == 0, said
    assert said.index(f"{other}: restarting") < said.index(f"{owner}: moving")
    after = await cluster.group()
    assert (after.owner, after.epoch) == (other, before.epoch + 1)
    assert not [host for host in HOSTS if "resets" in guarded.dogs.said(host)]
    await cluster.healthy()
