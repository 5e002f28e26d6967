"""What `holdfast backup` saved brings back a voter without its disk, and a whole cluster."""

import json
import os
import shutil
import tempfile
from pathlib import Path

import pytest

from holdfast.client.connection import Which
from holdfast.console.commands.audit import audit_replay
from holdfast.console.commands.backup import backup, restore
from holdfast.console.commands.group import switchover
from holdfast.console.sandbox.demo.processes import run
from holdfast.errors import HoldfastError
from tests.support.cluster import RunningCluster
from tests.support.disk_room import only_reserve_left
from tests.support.waiting import until

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.chaos]


async def test_a_cluster_that_is_gone_is_set_up_again_with_its_keys(
    cluster: RunningCluster, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    which, local, file = Which(state=cluster.local.state), cluster.local, tmp_path / "backup"
    await cluster.audit()
    assert await backup(file, json=True, which=which) == 0
    events = json.loads(capsys.readouterr().out)["events"]
    key = (local.secrets / "operator" / "operator.nk").read_bytes()
    await cluster.stop()
    shutil.rmtree(local.state)
    local.config.unlink()
    shutil.rmtree(cluster.data)  # what your services keep is saved with their own tools
    cluster.data.mkdir()

    out = tmp_path / "all"
    assert restore(file, out=out) == 0
    shutil.copy(out / "cluster.toml", local.config)
    shutil.copytree(out / "secrets", local.secrets)
    await cluster.start()
    await cluster.wait_active()
    assert (local.secrets / "operator" / "operator.nk").read_bytes() == key
    assert len((out / "record.jsonl").read_bytes().splitlines()) == events
    saved = ["--file", str(out / "record.jsonl"), "--heads", str(out / "secrets/heads.json")]
    audit = cluster.holdfast("audit", "verify", *saved)
    code, said = await run(audit, timeout=60)
    assert code == 0, said


async def test_a_voter_that_lost_its_disk_votes_again(
    cluster: RunningCluster, tmp_path: Path
) -> None:
    which, local, file = Which(state=cluster.local.state), cluster.local, tmp_path / "backup"
    await cluster.wait_active(on="alpha")
    assert await backup(file, which=which) == 0
    beta, keys = local.place("beta"), local.secrets / "beta"
    await cluster.keep_streams_off("beta")
    await cluster.kill_host("beta")
    shutil.rmtree(beta.state)
    shutil.rmtree(keys)

    assert restore(file, out=tmp_path / "etc", place="beta") == 0
    assert (tmp_path / "etc" / "cluster.toml").read_bytes() == local.config.read_bytes()
    shutil.copytree(tmp_path / "etc" / "secrets", keys)
    await beta.start()
    await cluster.healthy()
    memory = beta.state / "failover_decider" / "voter.json"
    await until(memory.exists, within=60.0, what="beta has learned from the others")
    await cluster.status_where(lambda status: not status.notices, "nothing is said against it")

    await cluster.lead_from("alpha")
    await cluster.keep_streams_off("witness")
    await local.place("witness").stop()
    await cluster.status_where(lambda status: status.leader == "alpha", "alpha leads still")
    assert await switchover("ledger", to="beta", which=which) == 0, "its vote is needed for that"
    await local.place("witness").start()
    await cluster.healthy()


async def test_no_copy_of_the_record_uses_the_reserve_of_the_disk(
    cluster: RunningCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    which, file = Which(state=cluster.local.state), tmp_path / "backup"
    assert await backup(file, which=which) == 0
    saved = file.read_bytes()
    only_reserve_left(monkeypatch, tmp_path)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    with pytest.raises(HoldfastError, match="reserve"):
        await backup(file, which=which)
    with pytest.raises(HoldfastError, match="reserve"):
        await audit_replay(which=which)
    assert (os.listdir(tmp_path), file.read_bytes()) == ([file.name], saved)
    with pytest.raises(HoldfastError, match="reserve"):
        restore(file, out=tmp_path / "all")
    assert restore(file, out=tmp_path / "etc", place="beta") == 0
