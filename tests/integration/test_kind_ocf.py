"""OCF agents as they are installed, and one that does what agents must not do."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from holdfast.kinds.base import Unable
from holdfast.kinds.ocf import run
from holdfast.kinds.ocf.kind import missing, unfit
from holdfast.kinds.ocf.metadata import describe, parse
from holdfast.kinds.ocf.section import ROOT, OcfResource
from holdfast.local.environment import of_resource
from tests.support.buses import MakeBus
from tests.support.nats import NatsServer
from tests.support.recovery_host import host

DUMMY = ROOT / "resource.d/heartbeat/Dummy"
installed = pytest.mark.skipif(not DUMMY.exists(), reason="needs the package resource-agents")

GROUP = """
[groups.web]
nodes = ["alpha", "beta"]
[groups.web.resources.it]
kind = "ocf"
agent = "Dummy"
parameters = {{ state = "{folder}/it.state", fake = "a b" }}
"""

# `start` leaves a program that holds its output; the codes are what the environment asks for.
AGENT = """#!/bin/sh
case $1 in
start) sleep 30 &
    echo $! >>"$0.pids"
    echo "ocf-exit-reason:first"
    echo "ocf-exit-reason:the disk is $OCF_RESKEY_disk" >&2 ;;
monitor) yes noise | head -c 3000000 >&2 ;;
esac
exit $OCF_RESKEY_code
"""


def acted(folder: Path, action: str, code: int) -> tuple[int, str]:
    """How one action of AGENT ends for recovery, whose log is a file."""
    agent = folder / "agent"
    agent.write_text(AGENT)
    agent.chmod(0o755)
    config = OcfResource(agent="x", parameters={"code": code, "disk": "full"})
    commands = config.commands()
    environment = of_resource("web", "it", 1, "alpha") | commands.environment
    environment["HOLDFAST_OCF_AGENT"] = str(agent)
    command = getattr(commands, "probe" if action == "monitor" else action)
    with (folder / "log").open("ab") as log:
        done = subprocess.run(command, env=environment, stdout=log, stderr=log, timeout=20)
    return done.returncode, (folder / "log").read_text().splitlines()[-1]


def test_what_an_agent_starts_holds_nobody_up_and_its_last_reason_is_told(tmp_path: Path) -> None:
    assert acted(tmp_path, "start", 0)[0] == 0
    code, said = acted(tmp_path, "start", 1)
    subprocess.run(["sh", "-c", "kill $(cat agent.pids)"], cwd=tmp_path)
    assert (code, said) == (1, "ocf-exit-reason:the disk is full (the agent's exit code is 1)")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("code", "answer"),
    [(0, 0), (7, 7), (8, 0), (190, 0), (5, 5), (6, 5), (2, 5), (3, 2), (1, 1), (9, 9), (77, 77)],
)
def test_codes_of_a_monitor_that_floods_its_log(tmp_path: Path, code: int, answer: int) -> None:
    """Above all: an agent without a monitor, which says 3, does not say that it is stopped."""
    assert acted(tmp_path, "monitor", code)[0] == answer


def test_nothing_of_the_parameters_is_an_argument() -> None:
    config = OcfResource(agent="pgsql", parameters={"password": "secret", "ssl": True})
    commands = config.commands()
    assert "secret" not in json.dumps([commands.start, commands.stop, commands.probe])
    assert json.loads(commands.environment["HOLDFAST_OCF_PARAMETERS"])["ssl"] == "true"


def test_the_last_reason_counts() -> None:
    assert run.reason(b"x\nocf-exit-reason: one\nocf-exit-reason:two\nx") == "two"
    assert run.reason(b"") == ""


def test_metadata_that_is_none_is_a_finding() -> None:
    with pytest.raises(Unable, match="metadata of the agent x does not parse"):
        parse("<resource-agent><parameters>", "x")


@installed
async def test_parameters_are_compared_with_what_the_agent_takes() -> None:
    agent = await describe(DUMMY)
    assert unfit(agent, {"state": "/run/x"}) == ""
    assert "no parameter `stat`: did you mean `state`?" in unfit(agent, {"stat": "/run/x"})
    assert "not installed on this node" in await missing(OcfResource(agent="nowhere"))


@pytest.mark.slow
@installed
async def test_recovery_starts_and_stops_an_agent_twice(
    nats_server: NatsServer, make_bus: MakeBus, tmp_path: Path
) -> None:
    state = tmp_path / "it.state"
    bus = await make_bus([nats_server])
    groups = GROUP.format(folder=tmp_path)
    async with host(bus, nats_server, tmp_path, groups, profile="tolerant") as alpha:
        for epoch in (1, 2):
            assert (await alpha.done("start", epoch, f"start {epoch}")).error == ""
            assert state.exists()
            alpha.kill()
            alpha.start()
            await alpha.group("active")
            assert (await alpha.done("stop", epoch, f"stop {epoch}")).error == ""
            assert not state.exists()


@installed
def test_agents_are_explained() -> None:
    command = [sys.executable, "-m", "holdfast.console", "agents", "Dummy", "--json"]
    said = subprocess.run(command, capture_output=True, check=True, timeout=60).stdout
    (agent,) = json.loads(said).values()
    assert agent["parameters"]["state"]["kind"] == "string"
