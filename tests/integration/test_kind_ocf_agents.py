"""What agents find when they are called, and what becomes of those that misbehave."""

import asyncio
import contextlib
import os
import signal
import tempfile
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.checks import probe
from holdfast.events.fields import Health
from holdfast.kinds.base import Unable
from holdfast.kinds.ocf import metadata, pacemaker, section
from holdfast.kinds.ocf.section import OcfResource
from holdfast.local.environment import of_resource
from holdfast.local.stopping import end
from holdfast.monitor.shell.probes import resource_probes
from holdfast.wire import WatchedResource

PATIENCE = 60
PASSED = "exit 0: {} (the agent's exit code is 0)"


@pytest.fixture
def agent(tmp_path, monkeypatch):
    """Installs a shell script as an agent. A child that it names in $CHILD is killed afterwards."""
    monkeypatch.setattr(section, "ROOT", tmp_path)
    child = tmp_path / "child"

    def install(script, **keys):
        config = OcfResource(agent="test:agent", **keys)
        config.program.parent.mkdir(parents=True)
        config.program.write_text(f"#!/bin/sh\nexport HA_RSCTMP={tmp_path} CHILD={child}\n{script}")
        config.program.chmod(0o755)
        return config

    yield install
    with contextlib.suppress(FileNotFoundError, ValueError, ProcessLookupError):
        os.kill(int(child.read_text()), signal.SIGKILL)


async def called(config, action="probe"):
    commands = config.commands()
    environment = of_resource("web", "it", 1, "alpha") | commands.environment
    return (await probe.ask(getattr(commands, action), environment, PATIENCE, config.published))[2]


async def monitored(config):
    watched = WatchedResource(group="web", resource="it", instance="epoch:1.1", pid=0)
    (own,) = resource_probes(config, "alpha", watched)
    seen = asyncio.Queue()
    task = asyncio.create_task(own.run(seen.put_nowait))
    try:
        return await asyncio.wait_for(seen.get(), PATIENCE)
    finally:
        await end(task)


async def test_an_agent_is_told_its_time_its_interval_and_its_depth(agent):
    config = agent(
        "echo ocf-exit-reason:$OCF_RESKEY_CRM_meta_timeout $OCF_RESKEY_CRM_meta_interval "
        "$OCF_CHECK_LEVEL",
        start_timeout=300,
        stop_timeout=90,
        deadline=45,
        interval=30,
        depth=10,
    )
    assert await called(config, "start") == PASSED.format("300000 0 0")
    assert await called(config, "stop") == PASSED.format("90000 0 0")
    assert await called(config) == PASSED.format("45000 0 10")
    assert (await monitored(config)).reason == PASSED.format("45000 30000 10")


async def test_a_monitor_that_hangs_and_ignores_sigterm_is_unknown(agent):
    seen = await monitored(agent("trap '' TERM; sleep 600", deadline=0.2))
    assert seen.state is Health.UNKNOWN
    assert "did not end within 0.2 s; killed" in seen.reason


FORKS_AWAY = """setsid sh -c 'echo $$ >$CHILD; exec sleep 600' &
until [ -s $CHILD ]; do sleep 0.01; done
"""


@pytest.mark.parametrize(
    "before",
    # The limit ends a flood that is kept in a file, be it one in memory.
    [FORKS_AWAY, "ulimit -f 1024; head -c 20000000 /dev/zero >&2 || exit 9"],
    ids=["forks away", "floods"],
)
async def test_the_reason_is_found_among_garbage(agent, before):
    config = agent(f"{before}\nprintf '\\377\\nocf-exit-reason:no disk\\n\\376\\033'; exit 1")
    assert await called(config) == "exit 1: no disk (the agent's exit code is 1)"


@pytest.mark.parametrize(
    ("script", "finding"),
    [
        ("yes", "exceeds"),
        ("printf '\\377\\0'", "does not parse"),
        ("echo '<html/>'", "is not a resource agent"),
    ],
)
async def test_bad_metadata_is_a_finding(agent, script, finding):
    with pytest.raises(Unable, match=finding):
        await asyncio.wait_for(metadata.describe(agent(script).program), PATIENCE)


async def test_metadata_that_never_ends_is_a_finding(agent, monkeypatch):
    monkeypatch.setattr(metadata, "ANSWER_WITHIN", 0.3)
    config = agent(f"trap '' TERM; {FORKS_AWAY}sleep 600")
    with pytest.raises(Unable, match="did not print its metadata"):
        await asyncio.wait_for(metadata.describe(config.program), PATIENCE)


@pytest.mark.slow
async def test_an_agent_finds_the_commands_of_pacemaker(agent):
    config = agent("""set -e
        $HA_SBIN_DIR/attrd_updater 0s -S status -n ports -v 'a b'
        crm_master -l reboot -v -5
        crm_resource -r it -z -p cpu -v 2
        said="$(attrd_updater --query -n ports -N $(crm_node -n)) $(crm_attribute -p -G -q)"
        said="$said $(crm_resource -Q -r it -z -g cpu)"
        crm_attribute -l reboot -n ports -D
        attrd_updater -Q -n ports || echo "ocf-exit-reason:$said $?"
    """)
    assert await called(config) == PASSED.format('name="ports" host="alpha" value="a b" -5 2 105')


@pytest.mark.parametrize(
    "command",
    [
        "crm_attribute -l forever -n data -v LATEST",
        "crm_attribute --type crm_config -n primary --query",
        "crm_attribute -l reboot -N another-node -n position -G",
        "crm_resource -B -r it",
        "crm_resource -r it -p port -v 1",
        "attrd_updater -Q -A -n position",
        "crm_node -l",
    ],
)
def test_what_one_node_cannot_answer_is_refused(tmp_path, command):
    tool, *arguments = command.split()
    with pytest.raises(pacemaker.Unsupported):
        pacemaker.answer(tool, arguments, node="alpha", instance="it", store=tmp_path)
    assert not list(tmp_path.iterdir())


@pytest.mark.slow
@settings(max_examples=50, derandomize=True)
@given(st.text(min_size=1), st.text())
def test_any_attribute_is_read_as_it_was_written(name, value):
    with tempfile.TemporaryDirectory() as folder:
        where = {"node": "alpha", "instance": "it", "store": Path(folder)}
        named = ["-l", "reboot", f"--name=../{name}"]
        pacemaker.answer("crm_attribute", [*named, f"--update=.{value}"], **where)
        assert pacemaker.answer("crm_attribute", [*named, "-Gq"], **where) == f".{value}\n"
        assert len(os.listdir(folder)) == 1
