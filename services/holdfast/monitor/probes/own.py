"""Asks a resource its own `probe`, where the file names nothing better to ask: dead is not healthy.

It judges death alone. That the probe itself is gone, mistyped or slow once says nothing about what
runs, so that is `unknown`. A probe that hangs again and again waits for a resource that hangs.
"""

import asyncio

from holdfast import clock
from holdfast.checks.probe import Own
from holdfast.checks.result import INCONCLUSIVE
from holdfast.events.fields import Health
from holdfast.monitor.observation import Subject
from holdfast.monitor.probes.base import Report

HANGS = 3
"""Runs in a row that exceed the deadline, after which the resource has failed."""


class OwnProbe:
    """Runs the probe again and again."""

    def __init__(self, subject: Subject, own: Own) -> None:
        self.subject = subject
        self._own = own

    async def run(self, report: Report) -> None:
        """Ask, report, wait for the rest of the interval."""
        check, hangs = self._own.check, 0
        while True:
            started = clock.monotonic()
            result, hung = await self._own.run()
            hangs = hangs + 1 if hung else 0
            state, said, failures = result.health, result.reason, check.failures
            if hangs >= HANGS:
                said = f"it hung {hangs} times in a row: {said}; if it is slow, raise `deadline`"
                failures = 1
            elif hung:
                state, said = Health.UNKNOWN, f"{INCONCLUSIVE}: {said}"
            report(self.subject.seen(state, said, failures=failures))
            await asyncio.sleep(max(0.0, check.interval - (clock.monotonic() - started)))
