"""Watches a running unit through systemd's signals."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass

from holdfast import clock
from holdfast.events.fields import Health
from holdfast.kinds.base import PAUSED, ActionFailed, Report, ResourceState
from holdfast.kinds.systemd import family, packages
from holdfast.kinds.systemd.manager import Unit, manager
from holdfast.kinds.systemd.section import AS_THE_UNIT_ASKS, SystemdResource

FALLBACK_POLL = 60.0
"""Seconds without a signal after which it is asked all the same."""
ASK_AGAIN = 1.0
CRASHES = 3
STABLE_AFTER = 60.0
"""A crash loop is CRASHES crashes, between which the unit was never up for this many seconds."""
_PACKAGE_MANAGER = "the package manager"


def make(config: SystemdResource, known: ResourceState) -> "SystemdWatcher":
    """For the monitor."""
    return SystemdWatcher(config.name, config.start_timeout, config.triggers or ())


@dataclass(frozen=True, slots=True)
class Streak:
    """The crashes of one unit since it was last stable."""

    crashes: int = 0
    up_since: float | None = None

    def after(self, crashes: int, *, up: bool, now: float) -> "Streak":
        """With new crashes, and the unit's state at `now`. Pure."""
        stable = self.up_since is not None and now - self.up_since >= STABLE_AFTER
        since = now if crashes or self.up_since is None else self.up_since
        return Streak((0 if stable else self.crashes) + crashes, since if up else None)


class SystemdWatcher:
    """By signals of D-Bus. While that or systemd is restarted nothing is known, and nothing bad."""

    def __init__(self, unit: str, start_within: float = 0.0, triggers: Sequence[str] = ()) -> None:
        self._triggers = triggers
        self._unit, self._start_within = unit, start_within
        self._busy_since: float | None = None
        self._streaks: dict[str, Streak] = {}

    async def run(self, report: Report) -> None:
        """Report each change."""
        while True:
            try:
                async with manager(watch=self._unit) as systemd:
                    while True:
                        units = self._needed(await family.read(systemd, self._unit))
                        if await systemd.watch(*(unit.name for unit in units)):
                            continue  # it may have changed before it was watched
                        by = self._paused_by(units)
                        seen = [self._seen(one, systemd.crashes(one.name), by) for one in units]
                        health, reason = _worst(units, seen)
                        paused = by and health is Health.DEGRADED
                        report(health, f"{PAUSED} by {by}: {reason}" if paused else reason)
                        await systemd.changed(ASK_AGAIN if paused else FALLBACK_POLL)
            except ActionFailed as error:
                report(Health.UNKNOWN, str(error))
                await asyncio.sleep(ASK_AGAIN)

    def _needed(self, units: list[Unit]) -> list[Unit]:
        sockets = [one for one in units if one.name in self._triggers]
        return sockets if sockets and family.on_demand(units) else family.essential(units)

    def _paused_by(self, units: list[Unit]) -> str:
        """Who is restarting the units; "" if nobody is, or the restart is overdue.

        Checks fail meanwhile. A local recovery would cancel systemd's job, or start a program
        that is half replaced: some packages keep their service stopped during an upgrade.
        """
        stopped = any(unit.down and unit.active == "inactive" for unit in units)
        if stopped and packages.being_changed():
            by = _PACKAGE_MANAGER
        elif any(unit.job for unit in units):
            by = "systemd"
        else:
            self._busy_since = None
            return ""
        now = clock.monotonic()
        self._busy_since = self._busy_since or now
        stop_within = min(max(unit.stop_within for unit in units), AS_THE_UNIT_ASKS)
        return by if now - self._busy_since < stop_within + self._start_within else ""

    def _seen(self, unit: Unit, crashes: int, paused_by: str) -> tuple[Health, str]:
        """What is on its way up or down is neither: systemd may be restarting it by itself."""
        before = self._streaks.get(unit.name, Streak())
        streak = self._streaks[unit.name] = before.after(crashes, up=unit.up, now=clock.monotonic())
        if unit.down and (paused_by, unit.active) != (_PACKAGE_MANAGER, "inactive"):
            return Health.FAILED, f"is {unit.describe()}"
        if streak.crashes >= CRASHES:
            return Health.FAILED, f"is in a crash loop: see `journalctl --unit {unit.name}`"
        return (
            (Health.OK, unit.describe()) if unit.up else (Health.DEGRADED, f"is {unit.describe()}")
        )


def _worst(units: list[Unit], seen: list[tuple[Health, str]]) -> tuple[Health, str]:
    """`systemctl restart` of the first unit takes the others down and up: that is no failure."""
    for bad in (Health.FAILED, Health.DEGRADED):
        for unit, (health, text) in zip(units, seen, strict=True):
            if health is bad and (unit is units[0] or not units[0].job):
                return health, f"{'it' if unit is units[0] else unit.name} {text}"
    if waiting := [unit for unit in units[1:] if not unit.up]:
        return Health.DEGRADED, f"{waiting[0].name} is {waiting[0].describe()}"
    return seen[0]
