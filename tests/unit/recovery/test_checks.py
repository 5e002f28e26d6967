"""What recovery and the monitor make of checks: at a start, before a restart, and of hangs."""

import asyncio
import math

import pytest

from holdfast import clock, ids
from holdfast.config.model import CommandCheck, CommandResource, ProcessResource
from holdfast.events import Health, Layer
from holdfast.kinds.base import ResourceState, RunAction
from holdfast.kinds.command.kind import CommandKind
from holdfast.kinds.ocf.kind import unfit
from holdfast.kinds.ocf.metadata import Agent
from holdfast.kinds.process.kind import ProcessKind
from holdfast.local.stopping import end
from holdfast.monitor.core import signals
from holdfast.monitor.core.observation import Subject
from holdfast.monitor.shell.probes import resource_probes
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.shell.groups import executor as executing
from holdfast.recovery.shell.groups.executor import Executor
from holdfast.recovery.shell.groups.recheck import Recheck
from holdfast.structs import replace
from holdfast.wire import SignalSummary, WatchedResource
from holdfast.workloads.deadman import DeadMan
from tests.support.waiting import until

pytestmark = pytest.mark.usefixtures("reaped")

PATIENCE = 20.0


def check(script, **keys):
    return CommandCheck(command=["sh", "-c", script], deadline=PATIENCE, **keys)


@pytest.fixture
async def process(tmp_path):
    """Makes the executor of one real process, and its start action."""
    known = ResourceState(state="starting", token=ids.uuid7())
    start = RunAction(1, "start", "web", "it", 1, known, PATIENCE, "incident", "cause")
    kinds = []

    def make(script, *checks):
        config, dead_man = (
            ProcessResource(command=["sh", "-c", script], checks=[*checks]),
            DeadMan(),
        )
        dead_man.arm(math.inf)
        log = tmp_path / "web.it.log"
        kinds.append(ProcessKind(config, node="a", log=log, dead_man=dead_man, spawned=id))
        return Executor({"it": kinds[0]}, {"it": config}, "a"), start

    yield make
    for kind in kinds:
        await kind.stop(replace(start, verb="stop"))


async def test_a_check_that_cannot_tell_fails_neither_start_nor_verify(process, monkeypatch):
    monkeypatch.setattr(executing, "UNSEEN_START", 0.1)
    executor, start = process("exec sleep 100", check("exit 127"), check("true"))
    assert (await executor.run(start)).ok
    verified = await executor.run(replace(start, verb="verify"))
    assert (verified.ok, verified.checks) == (True, 1)


async def test_a_start_behind_such_a_check_still_fails_when_the_process_ends(process):
    executor, start = process("exit 3", check("exit 127"))
    assert "it exited with 3" in (await executor.run(start)).reason


async def test_a_program_that_goes_into_the_background_while_it_starts_is_named(process):
    executor, start = process("sleep 100 &", check("false"))
    done = await executor.run(start)
    assert "running in the background" in done.reason
    assert 'kind = "command"' in done.ended


def looking(config):
    recorded = []
    plan = GroupPlan(group="web", node="alpha", boot="boot", resources={"it": config})
    return Recheck(plan, recorded.append), recorded


def failed(probe):
    return SignalSummary(
        entity="resource/web/it",
        node="alpha",
        layer=Layer.APPLICATION,
        probe=probe,
        state=Health.FAILED,
        reason="it failed",
        event="signal",
        incident="incident",
        since=0.0,
    )


def later(monkeypatch):
    now = clock.monotonic() + 1000.0
    monkeypatch.setattr(clock, "monotonic", lambda: now)


async def test_a_failure_that_was_let_pass_and_comes_back_counts(tmp_path, monkeypatch):
    down = tmp_path / "down"
    look, recorded = looking(ProcessResource(command=["x"], checks=[check(f"test ! -e {down}")]))
    assert not await look.confirms("it", 1, failed("command-1"))
    down.touch()
    assert not await look.confirms("it", 1, failed("command-1")), "the monitor has not looked yet"
    later(monkeypatch)
    assert await look.confirms("it", 1, failed("command-1"))
    (draft,) = recorded
    assert (draft.data.state, draft.cause, draft.incident) == (Health.OK, "signal", "incident")


async def test_a_look_that_cannot_tell_puts_the_restart_off_once(monkeypatch):
    look, _ = looking(ProcessResource(command=["x"], checks=[check("exit 127")]))
    assert not await look.confirms("it", 1, failed("command-1"))
    later(monkeypatch)
    assert await look.confirms("it", 1, failed("command-1"))


async def test_an_exit_does_not_wait_for_a_look():
    look, _ = looking(ProcessResource(command=["x"], checks=[check("sleep 100")]))
    slow = asyncio.create_task(look.confirms("it", 1, failed("command-1")))
    await asyncio.sleep(0)
    assert not await look.confirms("it", 1, failed("command-1")), "one look at a time"
    assert await look.confirms("it", 1, failed("process"))
    assert not slow.done()
    await end(slow)


async def test_a_probe_that_hangs_again_and_again_is_a_failure():
    times = {"interval": 0.01, "deadline": 0.05}
    config = CommandResource(start=["true"], stop=["true"], probe=["sleep", "100"], **times)
    watched = WatchedResource(group="web", resource="it", instance="epoch:1.1")
    (probe,), seen = resource_probes(config, "alpha", watched), []
    running = asyncio.create_task(probe.run(seen.append))
    await until(lambda: len(seen) >= 3, within=PATIENCE)
    await end(running)
    assert [one.state for one in seen[:3]] == [Health.UNKNOWN, Health.UNKNOWN, Health.FAILED]
    assert await looking(config)[0].confirms("it", 1, failed("probe"))


async def test_a_resource_whose_probe_hangs_still_gets_its_stop_command(tmp_path):
    stopped, log = tmp_path / "stopped", tmp_path / "web.it.log"
    probe = ["sh", "-c", f"test -e {stopped} && exit 7; sleep 100"]
    config = CommandResource(start=["true"], stop=["touch", str(stopped)], probe=probe)
    kind = CommandKind(config, node="a", log=log, dead_man=DeadMan(), spawned=id)
    known = ResourceState(state="running", instance="epoch:1.1")
    stop = RunAction(1, "stop", "web", "it", 1, known, 12.0, "incident", "cause")
    assert (await kind.by_commands(stop)).found


def test_a_look_that_could_not_tell_does_not_count_as_a_failure():
    subject = Subject(entity="resource/web/it", node="a", layer=Layer.APPLICATION, probe="tcp-1")
    state, signalled = signals.State(observer="a"), []
    for health in (Health.OK, Health.UNKNOWN, Health.FAILED, Health.FAILED):
        state, drafts = signals.observe(state, subject.seen(health, "", failures=2), 0.0, ids.uuid7)
        signalled.append(len(drafts))
    assert signalled == [0, 0, 0, 1]


def test_every_agent_can_be_traced():
    assert unfit(Agent("Dummy", "", {}), {"trace_ra": 1, "trace_dir": "/var/tmp"}) == ""
