"""Asks a resource its own `probe`, where the file names nothing better to ask: dead is not healthy.

It judges death alone. That the probe itself is gone, mistyped or slow says nothing about what runs,
so that is `unknown`, for people: nothing is restarted for it.
"""

import asyncio
from typing import Protocol, runtime_checkable

from holdfast import clock
from holdfast.checks import probe
from holdfast.checks.probe import Answer
from holdfast.events.fields import Health
from holdfast.monitor.observation import Subject
from holdfast.monitor.probes.base import Report

INTERVAL, DEADLINE, FAILURES = 5.0, 5.0, 2
"""Seconds, and how often in a row it must say so; as for a `command` check."""


@runtime_checkable
class Paced(Protocol):
    """A resource whose section says how its probe is asked."""

    @property
    def interval(self) -> float:
        """Seconds from one run to the next."""

    @property
    def deadline(self) -> float:
        """Seconds for one run."""


class OwnProbe:
    """`environment` is that in which the hands ask it, too."""

    def __init__(
        self,
        subject: Subject,
        command: list[str],
        environment: dict[str, str],
        pace: Paced | None = None,
    ) -> None:
        self.subject = subject
        self._interval = pace.interval if pace else INTERVAL
        self._deadline = pace.deadline if pace else DEADLINE
        self._command = command
        self._environment = environment | {"HOLDFAST_PROBE_INTERVAL": str(self._interval)}

    async def run(self, report: Report) -> None:
        """Ask, report, wait for the rest of the interval."""
        while True:
            started = clock.monotonic()
            answer, code, said = await probe.ask(self._command, self._environment, self._deadline)
            state = _judged(answer, code)
            if state is Health.UNKNOWN:
                said = f"it is not known whether it runs: {said}; {probe.explain(code)}"
            report(self.subject.seen(state, said, failures=FAILURES))
            await asyncio.sleep(max(0.0, self._interval - (clock.monotonic() - started)))


def _judged(answer: Answer, code: int | None) -> Health:
    if answer is Answer.RUNNING:
        return Health.OK
    dead = answer is Answer.STOPPED or code == probe.ERROR
    return Health.FAILED if dead else Health.UNKNOWN
