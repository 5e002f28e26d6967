"""What the boot of this machine still has to bring up before a group may start.

Recovery's unit is ordered after everything that groups rest on, so that a shutdown ends it first.
At boot it starts ahead of that order (holdfast-early.service), to hold the node's lease. The units
that it has overtaken are waited for here.
"""

import asyncio
import logging
from collections.abc import Callable

from holdfast import clock
from holdfast.local.shutdown import systemctl

UNIT = "holdfast@recovery.service"
WITHIN = 180.0
"""Seconds after which groups start anyway. A mount takes 90 s to fail; some units never do."""
ASK_AGAIN = 0.5
_log = logging.getLogger("holdfast.recovery")


def awaited(after: str, jobs: str) -> list[str]:
    """The units of `After=` that are about to start, given what `list-jobs` prints. Pure."""
    rows = (line.split() for line in jobs.splitlines())
    starting = {row[1] for row in rows if len(row) >= 3 and row[2] in ("start", "restart")}
    return sorted(starting.intersection(after.split()))


class Booting:
    """`reason` says what is waited for. Once it is empty it stays so, and `over` is set."""

    def __init__(self) -> None:
        self.reason = ""
        self.over = asyncio.Event()

    async def look(self) -> None:
        """Ask systemd once. If it does not answer, the last finding stands."""
        jobs = await systemctl("list-jobs", "--no-legend", "--plain", "--full")
        after = await systemctl("show", "--value", "--property", "After", UNIT) if jobs else ""
        if jobs is None or after is None:
            return
        names = ", ".join(awaited(after, jobs))[:500]
        reason = names and f"it waits for {names} (see `systemctl list-jobs` there)"
        if reason != self.reason:
            _log.warning("the machine %s", f"is booting: {reason}" if reason else "has booted")
        self.reason = reason

    async def wait(self, changed: Callable[[], object]) -> None:
        """Follow the boot after a first `look`, until nothing is waited for or time is over."""
        deadline = clock.monotonic() + WITHIN
        while self.reason and clock.monotonic() < deadline:
            await asyncio.sleep(ASK_AGAIN)
            await self.look()
        if self.reason:
            _log.error("groups may start after %g s, although %s", WITHIN, self.reason)
        self.reason = ""
        self.over.set()
        changed()
