"""Probes that fail, hang or are let go: what the supervisor reports, and what it leaves behind."""

import asyncio
import threading

import pytest

from holdfast.events.fields import Health, Layer
from holdfast.local.threads import SharedCall
from holdfast.monitor.core.observation import Observation, Subject
from holdfast.monitor.shell import supervisor
from holdfast.monitor.shell.probes.base import Probe, ProbeUnavailable, Report
from holdfast.monitor.shell.supervisor import Supervisor
from holdfast.wire import WatchedResource
from tests.support.waiting import until

SUBJECT = Subject(entity="resource/g/r", node="alpha", layer=Layer.APPLICATION, probe="test")


class Moody:
    """Fails as often as it is told to, then reports and waits."""

    def __init__(self, *failures: Exception) -> None:
        self.subject = SUBJECT
        self.failures = list(failures)
        self.cancelled = asyncio.Event()

    async def run(self, report: Report) -> None:
        if self.failures:
            raise self.failures.pop(0)
        report(self.subject.seen(Health.OK, "at last"))
        try:
            await asyncio.Event().wait()
        finally:
            self.cancelled.set()


def supervisor_of(seen: list[Observation], probe: Probe) -> tuple[Supervisor, list[object]]:
    notified: list[object] = []
    running = Supervisor(
        seen.append, lambda _: [probe], lambda *pair: notified.append(pair), notified.append
    )
    return running, notified


async def test_a_failing_probe_is_blind_and_tried_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(supervisor, "FIRST_BACKOFF", 0.01)
    seen: list[Observation] = []
    unavailable = ProbeUnavailable("no such file", place="/proc/x", cure="mount it")
    probe = Moody(unavailable, ValueError("defect"))
    running, _ = supervisor_of(seen, probe)
    running.start([probe])
    await until(lambda: len(seen) == 3)
    await running.stop()
    assert [one.state for one in seen] == [Health.UNKNOWN, Health.UNKNOWN, Health.OK]
    assert seen[0].reason == "/proc/x: no such file; cure: mount it"
    assert "defect" in seen[1].reason


async def test_a_defect_of_the_monitor_itself_is_told() -> None:
    def broken(seen: Observation) -> None:
        raise RuntimeError("core")

    faults: list[BaseException] = []
    running = Supervisor(broken, lambda _: [], lambda *_: None, faults.append)
    running.start([Moody()])
    await until(lambda: bool(faults))
    assert str(faults[0]) == "core"


async def test_only_a_new_instance_gets_new_probes() -> None:
    seen: list[Observation] = []
    probe = Moody()
    running, notified = supervisor_of(seen, probe)
    one = WatchedResource(group="g", resource="r", instance="1:1", pid=1)
    two = WatchedResource(group="g", resource="r", instance="2:2", pid=2)
    running.watch([one])
    await until(lambda: len(seen) == 1)
    running.watch([one])
    assert notified == []
    running.watch([two])
    await asyncio.wait_for(probe.cancelled.wait(), 10)
    await until(lambda: len(seen) == 2)
    running.watch([])
    assert notified == [(one, two), (two, None)]
    await running.stop()


async def test_a_call_that_hangs_is_not_repeated_and_its_late_answer_counts() -> None:
    release = threading.Event()
    calls: list[int] = []

    def hang() -> int:
        calls.append(1)
        release.wait(30)
        return len(calls)

    call = SharedCall(hang)
    for _ in range(3):
        with pytest.raises(TimeoutError):
            await call(0.02)
    await until(lambda: bool(calls), what="its thread has begun")
    assert len(calls) == 1
    release.set()
    assert await call(10) == 1
    assert await call(10) == 2


async def test_a_call_that_raises_is_asked_anew() -> None:
    answers: list[Exception | int] = [FileNotFoundError("gone"), 7]

    def answer() -> int:
        given = answers.pop(0)
        if isinstance(given, Exception):
            raise given
        return given

    call = SharedCall(answer)
    with pytest.raises(FileNotFoundError):
        await call(10)
    assert await call(10) == 7
