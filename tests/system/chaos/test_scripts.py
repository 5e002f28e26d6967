"""What docs/scripts.md promises, on a real cluster."""

import asyncio
import json
import os
import pty
import shutil
import signal
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import pytest_asyncio

from holdfast.console.cli import build
from holdfast.console.sandbox.demo.processes import ask
from tests.support import commands
from tests.support.cluster_fixture import running
from tests.support.documents import DOCS, blocks
from tests.support.volume_cluster import VolumeCluster

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.chaos, pytest.mark.timeout(600)]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory):
    made = VolumeCluster(tmp_path_factory.mktemp("scripts"), size="16MiB", member_timeout=5)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("HOLDFAST_HOME", str(made.local.state))
        patch.setenv("VISUAL", "true")
        patch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
        async with running(made) as started:
            yield started


async def says(line, code=0):
    done = await ask(["holdfast", *line.split(), "--json"], timeout=180)
    assert done.code == code, (line, done)
    return done.output


def edited(cluster, comment):
    file = cluster.folder / "edited.toml"
    file.write_text(f"{cluster.local.config.read_text()}\n# {comment}\n")
    return file


async def test_a_repeated_command_succeeds_and_changes_nothing(cluster):
    tomorrow = f"{datetime.now(UTC) + timedelta(days=1):%Y-%m-%dT%H:%M:00Z}"
    values = {"file": edited(cluster, "twice"), "folder": cluster.folder, "tomorrow": tomorrow}
    await cluster.in_sync()
    for line in ("lead witness", "volume snapshot create ledger kept", "backup {folder}/backup"):
        await says(line.format(**values))
    reasons = {}
    for number, template in enumerate(commands.ON_ONE_MACHINE):
        line, flags = template.format(**values), commands.flags(commands.command_of(template)[1])
        if "--reason" in flags and "--reason" not in line:
            reasons[template] = f"ticket-{number}."
            line += f" --reason {reasons[template]}"
        if "--dry-run" in flags:
            assert commands.changed(await says(f"{line} --dry-run")) is False, line
        assert [commands.changed(await says(line)) for _ in range(2)] == [True, False], line
    await cluster.healthy()
    for line in commands.ALREADY_SO:
        assert commands.changed(await says(line.format(**values))) is False, line
    events = await says("events --since all")
    assert [line for line, reason in reasons.items() if reason not in events] == []
    await cluster.audit()


@pytest.mark.parametrize(
    "line", ["stop typo", "try typo", "node clear typo", "switchover typo --cancel"]
)
async def test_a_wrong_name_is_refused(cluster, line):
    result = json.loads(await says(line, 1))
    assert (result["done"], result["changed"]) == (False, False)
    assert "typo" in result["reason"]


@pytest.mark.skipif(not shutil.which("ansible-playbook"), reason="needs ansible-core")
async def test_the_playbook_runs_twice(cluster):
    playbook = cluster.folder / "playbook.yaml"
    playbook.write_text(*blocks(DOCS / "scripts.md", "yaml"))
    await says("switchover ledger --to alpha")
    await says("stop ledger")
    values = f"state={cluster.local.state} file={edited(cluster, 'play')} group=ledger node=beta"
    command = ["env", "LC_ALL=C.UTF-8", "ansible-playbook", str(playbook), "-e", values]
    for changes in (3, 0):
        done = await ask(command, timeout=240)
        assert (done.code, f"changed={changes} " in done.output) == (0, True), done
    assert await cluster.owner() == "beta"


async def test_ctrl_c_ends_a_prompt(cluster):
    before, (ours, theirs) = await says("config show"), pty.openpty()
    command = ["env", "--default-signal", "holdfast", "config", "apply", edited(cluster, "never")]
    process = await asyncio.create_subprocess_exec(
        *command, stdin=theirs, stdout=asyncio.subprocess.PIPE
    )
    try:
        async with asyncio.timeout(60):
            await process.stdout.readuntil(b"(y/N)")
            process.send_signal(signal.SIGINT)
            await process.communicate()
    finally:
        os.close(ours)
        os.close(theirs)
    assert process.returncode == 130
    assert await says("config show") == before


async def right_after_death(cluster, place, lines, *, leader):
    """The commands are loaded before the host dies, so they ask while it still passes for alive."""
    await cluster.healthy()
    await cluster.in_sync()
    await says("switchover ledger --to alpha")
    await says(f"lead {leader} --streams")
    calls = [build().parse_args(line.split())[:2] for line in lines]
    await cluster.kill_host(place)
    results = await asyncio.gather(
        *(command(*bound.args, **bound.kwargs) for command, bound in calls), return_exceptions=True
    )
    await says(f"host start {place}")
    return dict(zip(lines, results, strict=True))


@pytest.mark.parametrize("leader", ["witness", "alpha"])
async def test_right_after_a_death_no_command_gives_a_wrong_reason(cluster, leader):
    wanted = {
        "status": 1,
        "health": 1,
        "volume status": 1,
        "switchover ledger --to alpha": 1,
        "switchover ledger --to beta": 0,
        "start ledger": 0,
        "fence confirm alpha": 0,
        "fence allow alpha": 0,
        "node drain alpha": 0,
        "config history": 0,
        f"config apply {edited(cluster, ('alpha', leader))} --yes": 0,
        f"backup {cluster.folder}/backup": 0,
        "events --group none": 0,
        "incidents": 0,
        "why": 0,
        "notify list": 0,
        "volume snapshot create ledger": 0,
    }
    results = await right_after_death(cluster, "alpha", wanted, leader=leader)
    await says("node ready alpha")
    assert results == wanted


@pytest.mark.parametrize("leader", ["alpha", "witness"])
async def test_commands_work_right_after_the_death_of_the_witness(cluster, leader):
    wanted = {
        "status": 1,
        "switchover ledger --to beta": 0,
        "config history": 0,
        f"config apply {edited(cluster, leader)} --yes": 0,
        f"backup {cluster.folder}/backup": 0,
        "incidents": 0,
    }
    results = await right_after_death(cluster, "witness", wanted, leader=leader)
    assert results == wanted


async def test_a_watched_status_stays_json_through_a_loss_of_the_majority(cluster):
    process = await asyncio.create_subprocess_exec(
        "holdfast", "status", "--watch", "--json", stdout=asyncio.subprocess.PIPE
    )

    async def shows(wanted):
        async with asyncio.timeout(120):
            while not wanted(json.loads(await process.stdout.readline())):
                pass

    try:
        await shows(lambda line: not line["wrong"])
        for place in ("witness", "beta"):
            await cluster.kill_host(place)
        await shows(lambda line: line.get("done") is False and line["wrong"])
        await asyncio.gather(*(says(f"host start {place}") for place in ("witness", "beta")))
        await shows(lambda line: not line["wrong"])
    finally:
        process.kill()
        await process.communicate()
