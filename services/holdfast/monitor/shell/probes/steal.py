"""The probe `steal`: how much processor time the hypervisor below this host withholds."""

import asyncio
from collections import deque
from pathlib import Path

from holdfast import clock
from holdfast.events.fields import Health, Layer
from holdfast.local import ticks
from holdfast.monitor.shell.probes.base import (
    PROC,
    Report,
    Threshold,
    Unsupported,
    host_subject,
    read_kernel_file,
    require_own_kernel,
)
from holdfast.probes import ProbeName

THRESHOLD = Threshold.above(10.0, " %")
EVERY, SAMPLES = 10, 15
"""Intervals between two samples, and the samples that are judged together."""
_STEAL = 7
"""The column of steal. Those after it count time that an earlier column has already."""


class StealProbe:
    """Also measures the longest time by which one of its own timers was late."""

    def __init__(self, node: str, interval: float, proc: Path = PROC) -> None:
        self.subject = host_subject(node, ProbeName.STEAL, Layer.HYPERVISOR)
        self._interval, self._stat = interval, proc / "stat"

    async def run(self, report: Report) -> None:
        """Sample for ever."""
        require_own_kernel()
        samples = deque([self._ticks()], maxlen=SAMPLES + 1)
        if not samples[0][0]:
            raise Unsupported("no steal is counted: bare metal, or a hypervisor that hides it")
        so_far = f"steal {100 * samples[0][0] / samples[0][1]:.1f} % since the boot"
        report(self.subject.seen(Health.OK, so_far))
        gaps: deque[float] = deque(maxlen=SAMPLES)
        exceeded = False
        while True:
            gaps.append(max([await self._lateness() for _ in range(EVERY // 2)]))
            samples.append(self._ticks())
            if len(samples) <= SAMPLES:
                continue
            stolen, total = (new - old for new, old in zip(samples[-1], samples[0], strict=True))
            # The counter of steal can jump, also backwards, when the guest is migrated.
            percent = min(100.0, max(0.0, 100 * stolen / total)) if total > 0 else 0.0
            exceeded = THRESHOLD.exceeded(percent, exceeded)
            reason = (
                f"the hypervisor withheld {percent:.0f} % of the processors' time in "
                f"{SAMPLES * EVERY * self._interval:g} s ({THRESHOLD.describe(percent, exceeded)});"
                f" the monitor waited up to {max(gaps):.2f} s to be scheduled"
            )
            measurements = {"steal_percent": percent, "longest_gap_seconds": max(gaps)}
            state = Health.DEGRADED if exceeded else Health.OK
            report(self.subject.seen(state, reason, measurements))

    async def _lateness(self) -> float:
        pause = ticks.within(2 * self._interval)
        due = clock.monotonic() + pause
        await asyncio.sleep(pause)
        return max(0.0, clock.monotonic() - due)

    def _ticks(self) -> tuple[int, int]:
        """The stolen ticks and all ticks since the boot."""
        line = read_kernel_file(self._stat, "mount /proc").partition("\n")[0]
        columns = [int(one) for one in line.split()[1 : _STEAL + 2] if one.isdecimal()]
        return sum(columns[_STEAL:]), sum(columns)
