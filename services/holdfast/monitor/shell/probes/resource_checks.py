"""The probes that poll a resource: its checks, its own `probe` command, its kind's watcher."""

import asyncio
from collections.abc import Awaitable, Callable

from holdfast import checks, clock
from holdfast.checks.probe import Own
from holdfast.checks.result import INCONCLUSIVE, LEAST_SERVER_ERRORS, CheckResult
from holdfast.events.fields import Health
from holdfast.kinds.base import Watcher
from holdfast.kinds.section import HttpCheck
from holdfast.local import ticks
from holdfast.monitor.core.observation import Observation, Subject
from holdfast.monitor.shell.probes.base import Report
from holdfast.probes import ProbeName
from holdfast.structs import replace

MIN_PAUSE = 0.05
"""Seconds between the end of a check and the next, however short the interval."""
HANGS = 3
"""Runs in a row that exceed the deadline, after which the resource has failed."""
Run = Callable[[], Awaitable[CheckResult]]
Sampled = Callable[[Subject, checks.ActiveCheck, Run], Awaitable[CheckResult]]
"""Runs a check, and meanwhile finds out why it is slow."""


async def unsampled(subject: Subject, check: checks.ActiveCheck, run: Run) -> CheckResult:
    """Only run the check."""
    return await run()


class CheckProbe:
    """Runs one check again and again; its deadline bounds each run."""

    def __init__(
        self,
        subject: Subject,
        check: checks.ActiveCheck,
        setting: checks.Setting,
        sampled: Sampled = unsampled,
    ) -> None:
        self.subject = subject
        self._check, self._setting, self._sampled = check, setting, sampled

    async def run(self, report: Report) -> None:
        """Check, report, wait for the rest of the interval."""
        check, served = self._check, False
        while True:
            started = clock.monotonic()
            result = await self._sampled(
                self.subject, check, lambda: checks.run(check, self._setting)
            )
            seen = self.subject.seen(
                result.health, result.reason, result.measurements, failures=check.failures
            )
            report(replace(seen, slow=result.slow))
            if isinstance(check, HttpCheck) and result.alive:
                if result.server_error or not served:
                    report(self._server_errors(result))
                served = not result.server_error
            took = clock.monotonic() - started
            await asyncio.sleep(max(MIN_PAUSE, ticks.within(check.interval - took)))

    def _server_errors(self, result: CheckResult) -> Observation:
        """Return the observation of a probe of its own, whose signal restarts nothing."""
        position = self.subject.probe.rpartition("-")[2]
        subject = replace(self.subject, probe=ProbeName.SERVER_ERRORS.of(position))
        if not result.server_error:
            return replace(subject.seen(Health.OK, result.reason), last=True)
        failures = max(LEAST_SERVER_ERRORS, self._check.failures)
        return subject.seen(Health.DEGRADED, result.reason, result.measurements, failures=failures)


class OwnProbe:
    """Runs the `probe` command of a resource that has no checks. It detects death only.

    A command that is missing, mistyped or slow once says nothing about the resource, so that is
    `unknown`. A command that hangs again and again waits for a resource that hangs.
    """

    def __init__(self, subject: Subject, own: Own, sampled: Sampled = unsampled) -> None:
        self.subject = subject
        self._own, self._sampled = own, sampled

    async def run(self, report: Report) -> None:
        """Ask, report, wait for the rest of the interval."""
        check, hangs = self._own.check, 0
        while True:
            started = clock.monotonic()
            result = await self._sampled(self.subject, check, self._own.run)
            hung = result.slow
            hangs = hangs + 1 if hung else 0
            state, reason, failures = result.health, result.reason, check.failures
            if hangs >= HANGS:
                reason = (
                    f"it hung {hangs} times in a row: {reason}; if it is slow, raise `deadline`"
                )
                failures = 1
            elif hung:
                state, reason = Health.UNKNOWN, f"{INCONCLUSIVE}: {reason}"
            report(replace(self.subject.seen(state, reason, failures=failures), slow=hung))
            await asyncio.sleep(max(0.0, check.interval - (clock.monotonic() - started)))


class KindProbe:
    """Passes on what the kind's watcher says."""

    def __init__(self, subject: Subject, watcher: Watcher) -> None:
        self.subject = subject
        self.watcher = watcher

    async def run(self, report: Report) -> None:
        """Until the watcher has nothing left to see."""
        await self.watcher.run(lambda health, why: report(self.subject.seen(health, why)))
