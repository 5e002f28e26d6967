"""Watches whether a followed unit serves the certificates of its files, or has missed a reload."""

import asyncio
import contextlib
import os
from collections.abc import Callable, Sequence

from holdfast import clock
from holdfast.config.following import unit_of
from holdfast.events import Health
from holdfast.kinds.base import ActionFailed
from holdfast.local import ticks
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.served_certificates import Finding
from holdfast.recovery.shell.readiness import reader
from holdfast.recovery.shell.readiness.reading import FindOutdated

POLL_INTERVAL, LOOK_EVERY = 15.0, 600.0
"""Seconds between two looks at the files' times, and between two handshakes if those stay."""
IN_A_ROW = 2
"""Findings that count, so that a reload just after a renewal causes no report."""


async def watch_certificates(
    plan: GroupPlan, look_again: asyncio.Event, note: Callable[[Health, str, int], None]
) -> None:
    """Watch for ever. An outdated certificate degrades the instance, which moves nothing."""
    assert plan.follows
    unit = unit_of(plan.follows)
    task = FindOutdated(moving=plan.moving or (), own=(), unit=unit)
    found, times, due = Finding(), list[int](), 0.0
    note(Health.OK, "", 1)
    while True:
        await ticks.wait(look_again, POLL_INTERVAL)
        look_again.clear()
        earlier, times = times, await asyncio.to_thread(_change_times, found.files)
        if not (found.outdated or times != earlier or clock.monotonic() >= due):
            continue
        due = clock.monotonic() + LOOK_EVERY
        with contextlib.suppress(ActionFailed):  # the last finding stands
            found = await reader.run(task, Finding)
        remedy = f"run `systemctl reload-or-restart {unit}` there"
        health = Health.DEGRADED if found.outdated else Health.OK
        note(health, f"{found.outdated}: {remedy}", IN_A_ROW)


def _change_times(files: Sequence[str]) -> list[int]:
    times = []
    for file in files:
        with contextlib.suppress(OSError):
            times.append(os.stat(file).st_ctime_ns)
    return times
