"""A node watches its own instance of a followed service: a real process with a real port."""

import asyncio
import shutil
import socket
from dataclasses import replace

import pytest

from holdfast.config.model import CommandCheck, Followed, TcpCheck
from holdfast.events import Health
from holdfast.recovery.core.instances import Verdict, worst
from holdfast.recovery.shell.readiness import instance, poller
from holdfast.recovery.shell.reporter import ReadinessSignals
from tests.support.waiting import until
from tests.unit.recovery.test_ability import plan, stopped


@pytest.fixture
async def watched(monkeypatch):
    """Starts the watch of a standby, and returns it with the signals that it has caused."""
    monkeypatch.setattr(instance, "WELL_FOR", 0.05)
    monkeypatch.setattr(instance, "ASK_AGAIN", 0.05)
    tasks = []

    def start(**keys):
        made, told = replace(plan(), follows=Followed(**keys)), []
        signals = ReadinessSignals("alpha", told.append)
        readiness = poller.Readiness(made, lambda: stopped(made), lambda: signals.see(groups))
        groups = {made.group: readiness}
        tasks.append(asyncio.create_task(readiness.instance.run()))
        return readiness.instance, told

    yield start
    for task in tasks:
        task.cancel()
    await asyncio.wait(tasks)


async def becomes(watch, state):
    await until(lambda: watch.report.state is state, what=f"the instance is {state}")


def test_a_bad_result_counts_only_after_so_many_in_a_row():
    verdict, seen = Verdict(), []
    for health in (Health.OK, Health.FAILED, Health.OK, Health.FAILED, Health.FAILED):
        verdict = verdict.after(health, "refused", failures=2)
        seen.append(verdict.health)
    assert seen == [Health.OK] * 4 + [Health.FAILED]
    assert verdict.after(Health.FAILED, "other words", failures=2).reason == "refused"
    unsure = Verdict().after(Health.UNKNOWN, "no program")
    assert (worst([unsure, verdict]), worst([Verdict(), unsure])) == (verdict, unsure)


async def test_the_end_of_the_last_process_is_an_event_with_a_signal(watched, tmp_path):
    name = f"a) {tmp_path.stat().st_ino}"[:15]
    program = shutil.copy(shutil.which("sleep"), tmp_path / name)
    watch, told = watched(process=name)
    await becomes(watch, Health.FAILED)
    processes = [await asyncio.create_subprocess_exec(program, "60") for _ in range(2)]
    try:
        await becomes(watch, Health.OK)
        assert watch.report.event is None
    finally:
        for process in processes:
            process.kill()
            await process.wait()
    await becomes(watch, Health.FAILED)
    assert [draft.data.state for draft in told] == [Health.FAILED, Health.OK, Health.FAILED]
    assert (watch.report.event, watch.report.incident) == (told[-1].id, told[-1].correlation)


async def test_an_instance_that_passes_only_briefly_stays_failed(watched, monkeypatch):
    monkeypatch.setattr(instance, "WELL_FOR", 3600.0)
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        server.setblocking(False)
        port = server.getsockname()[1]
        watch, told = watched(checks=[TcpCheck(host="127.0.0.1", port=port, interval=0.05)])
        await becomes(watch, Health.FAILED)
        server.listen()
        for _ in range(3):
            (await asyncio.get_running_loop().sock_accept(server))[0].close()
        assert (watch.report.state, len(told)) == (Health.FAILED, 1)


async def test_a_check_that_cannot_run_is_no_failure(watched):
    watch, told = watched(checks=[CommandCheck(command=["/no/such/check"], interval=0.05)])
    await becomes(watch, Health.DEGRADED)
    assert "/no/such/check" in told[0].data.reason
