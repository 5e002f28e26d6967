"""A site that answers with a server error is reported, and is neither restarted nor moved."""

import asyncio
import dataclasses
from contextlib import asynccontextmanager

import pytest

from holdfast import checks
from holdfast.config.model import Followed, HttpCheck
from holdfast.diagnosis import diagnose
from holdfast.events.fields import Health, Layer
from holdfast.ids import uuid7
from holdfast.monitor.core import signals
from holdfast.monitor.core.observation import Subject
from holdfast.monitor.shell.probes.resource_checks import CheckProbe
from holdfast.monitor.shell.started import StartedSections
from holdfast.recovery.core.instances import Verdict
from holdfast.recovery.shell.readiness.instance import InstanceWatch
from holdfast.structs import replace
from tests.support.waiting import until
from tests.unit.monitor.test_reconfigured import WATCHED, WEB, changed, file
from tests.unit.recovery.test_ability import plan
from tests.unit.shared.test_checks import PATIENCE

AS_PROTECT_WRITES = ["200-499", "501-599"]


@asynccontextmanager
async def site(statuses, accepted=AS_PROTECT_WRITES):
    """Yield a check of a site that uses up the list `statuses`, and repeats its last entry."""

    async def answer(reader, writer):
        try:
            await reader.readuntil(b"\r\n\r\n")
            status = statuses.pop(0) if statuses[1:] else statuses[0]
            writer.write(b"HTTP/1.1 %d Said\r\nContent-Length: 0\r\n\r\n" % status)
        except asyncio.IncompleteReadError:
            pass
        finally:
            writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1", 0) as server:
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/"
        yield HttpCheck(url=url, status=accepted, interval=0.01, deadline=PATIENCE, failures=1)


@asynccontextmanager
async def running(work):
    task = asyncio.create_task(work)
    try:
        yield
    finally:
        task.cancel()
        await asyncio.wait({task})


@pytest.mark.parametrize(
    ("accepted", "status", "passes", "reported"),
    [
        *((AS_PROTECT_WRITES, status, True, True) for status in (501, 502, 503, 504, 599)),
        (AS_PROTECT_WRITES, 404, True, False),
        (AS_PROTECT_WRITES, 500, False, False),
        ([*AS_PROTECT_WRITES, 501], 501, True, False),
        ([*AS_PROTECT_WRITES, 501], 502, True, True),
        (["200-599"], 503, True, False),
        (["200-399"], 503, False, False),
    ],
)
async def test_a_status_passes_is_reported_or_fails(accepted, status, passes, reported):
    async with site([status], accepted) as check:
        result = await checks.run(check)
    assert (result.ok, result.server_error) == (passes, reported)


async def test_only_lasting_errors_are_a_signal_which_ends_with_them():
    subject = Subject(entity="resource/g/web", node="a", layer=Layer.APPLICATION, probe="http-2")
    state, told, statuses = signals.State(observer="a"), [], [200, 502, 200, 503, 200, 200]

    def report(seen):
        nonlocal state
        state, drafts = signals.observe(state, seen, 0.0, uuid7)
        told.extend((draft.data.probe, draft.data.state) for draft in drafts)

    async with site(statuses) as check, running(CheckProbe(subject, check, None).run(report)):
        await until(lambda: len(statuses) == 1)
        assert not told
        statuses[0] = 502
        await until(lambda: told)
        assert diagnose(signals.pulse_signals(state)) is None
        statuses[0] = 200
        await until(lambda: not signals.pulse_signals(state))
    assert told == [("server-errors-2", Health.DEGRADED), ("server-errors-2", Health.OK)]


async def test_a_followed_instance_is_degraded_and_never_failed():
    statuses, states = [200, 502, 200, 502], []
    async with site(statuses) as check:
        group = dataclasses.replace(plan(), follows=Followed(checks=[check]))
        watch = InstanceWatch(group, lambda: states.append(watch.report.state))
        async with running(watch.run()):
            await until(lambda: Health.DEGRADED in states)
            statuses[0] = 200
            await until(lambda: states[-1] is Health.OK)
    assert states == [Health.OK, Health.DEGRADED, Health.OK]


def test_one_timeout_among_server_errors_moves_no_address():
    verdict, seen = Verdict(), []
    for health in (Health.DEGRADED, Health.DEGRADED, Health.FAILED, Health.FAILED):
        verdict = verdict.after(health, "why", failures=2)
        seen.append(verdict.health)
    assert seen[1:] == [Health.DEGRADED, Health.DEGRADED, Health.FAILED]


async def test_an_added_check_counts_for_a_running_resource_once_it_passes(tmp_path):
    started, statuses = StartedSections(tmp_path, "boot"), [500, 200]
    started.section(file(WEB), WATCHED)
    async with site(statuses) as check:
        new = changed(checks=[*WEB.checks, check])
        for other in (replace(new, command=["other"]), changed(checks=[check])):
            assert await started.adopt_checks(file(other), WATCHED)
        assert not await started.adopt_checks(file(new), WATCHED)
        assert started.section(file(new), WATCHED) == WEB
        assert await started.adopt_checks(file(new), WATCHED)
    assert StartedSections(tmp_path, "boot").section(file(new), WATCHED) == new
