"""Puts a check of the configuration to a resource, at its interval."""

import asyncio

from holdfast import checks, clock
from holdfast.monitor.observation import Subject
from holdfast.monitor.probes.base import Report

MIN_PAUSE = 0.05
"""Seconds between the end of a check and the next, however short the interval."""


class AskingProbe:
    """Runs one check again and again; its deadline bounds each run."""

    def __init__(
        self, subject: Subject, check: checks.ActiveCheck, setting: checks.Setting
    ) -> None:
        self.subject = subject
        self._check, self._setting = check, setting

    async def run(self, report: Report) -> None:
        """Check, report, wait for the rest of the interval."""
        check = self._check
        while True:
            started = clock.monotonic()
            result = await checks.run(check, self._setting)
            seen = self.subject.seen(
                result.health, result.reason, result.measurements, failures=check.failures
            )
            report(seen)
            took = clock.monotonic() - started
            await asyncio.sleep(max(MIN_PAUSE, check.interval - took))
