"""Watches a running unit through systemd's signals."""

import asyncio
import math
from collections.abc import Sequence
from dataclasses import dataclass

from holdfast import clock
from holdfast.codes import Code, Coded
from holdfast.events.fields import Health
from holdfast.kinds.base import PAUSED, ActionFailed, Pause, PausedBy, Report, ResourceState
from holdfast.kinds.systemd import family, packages
from holdfast.kinds.systemd.course import Ending
from holdfast.kinds.systemd.guard import Guard
from holdfast.kinds.systemd.manager import Manager, Unit, manager
from holdfast.kinds.systemd.section import AS_THE_UNIT_ASKS, SystemdResource

FALLBACK_POLL = 60.0
"""Seconds without a signal after which it is asked all the same."""
ASK_AGAIN = 1.0
CRASHES = 3
STABLE_AFTER = 60.0
"""A crash loop is CRASHES crashes, between which the unit was never up for this many seconds."""
SHORTEST_RUN = 5.0
"""Seconds. A unit that exits sooner does not recycle itself, whatever its exit code says."""
_SAYS = {
    PausedBy.ORDER: "systemd stops or restarts {}, on an order that is not Holdfast's",
    PausedBy.PACKAGES: "the package manager has stopped {}",
    PausedBy.ITSELF: "systemd restarts {}, as the unit's `Restart=` says",
    PausedBy.HOLD: "{0} was stopped with systemctl, and stays stopped until `systemctl start {0}`",
}
_SAYS[PausedBy.UNSEEN] = _SAYS[PausedBy.HOLD]


def make(config: SystemdResource, known: ResourceState) -> SystemdWatcher:
    """For the monitor."""
    holds = config.stop_holds is True
    return SystemdWatcher(
        config.name, config.start_timeout, config.triggers or (), stop_holds=holds
    )


@dataclass(frozen=True, slots=True)
class Streak:
    """The crashes of one unit since it was last stable."""

    crashes: int = 0
    up_since: float | None = None

    def after(self, crashes: int, *, up: bool, now: float) -> Streak:
        """With new crashes, and the unit's state at `now`. Pure."""
        stable = self.up_since is not None and now - self.up_since >= STABLE_AFTER
        since = now if crashes or self.up_since is None else self.up_since
        return Streak((0 if stable else self.crashes) + crashes, since if up else None)


class SystemdWatcher:
    """By signals of D-Bus. While that or systemd is restarted nothing is known, and nothing bad."""

    def __init__(
        self,
        unit: str,
        start_within: float = 0.0,
        triggers: Sequence[str] = (),
        *,
        stop_holds: bool = False,
    ) -> None:
        self._triggers, self._stop_holds = triggers, stop_holds
        self._unit, self._start_within = unit, start_within
        self._streaks: dict[str, Streak] = {}
        self._invocations: dict[str, str] = {}
        """By unit, the run that was last seen to be up."""
        self._held = False
        self._by_package = False
        """The stop has come under the package manager, and does not hold after its end."""

    async def run(self, report: Report) -> None:
        """Report each change. The reason is a `Pause` if others have caused it on purpose."""
        while True:
            try:
                async with manager(watch=self._unit) as systemd:
                    while True:
                        units = self._needed(await family.read(systemd, self._unit))
                        if await systemd.watch(*(unit.name for unit in units)):
                            continue  # it may have changed before it was watched
                        health, reason = await self._judge(systemd, units)
                        report(health, reason)
                        paused = isinstance(reason, Pause) and not self._held
                        await systemd.changed(ASK_AGAIN if paused else FALLBACK_POLL)
            except ActionFailed as error:
                report(Health.UNKNOWN, str(error))
                await asyncio.sleep(ASK_AGAIN)

    def _needed(self, units: list[Unit]) -> list[Unit]:
        sockets = [one for one in units if one.name in self._triggers]
        return sockets if sockets and family.on_demand(units) else family.essential(units)

    async def _judge(self, systemd: Manager, units: list[Unit]) -> tuple[Health, str]:
        for name in (unit.name for unit in units if unit.job and unit.active == "deactivating"):
            systemd.course(name).is_being_stopped()  # that may have begun before the watcher did
        endings = {unit.name: systemd.course(unit.name).ending for unit in units}
        seen = [self._seen(unit, systemd.course(unit.name).take_crashes()) for unit in units]
        health, reason = _worst(units, seen)
        if health is Health.OK:
            return health, self._started_again(units, endings) or reason
        unit = next((unit for unit in units if not unit.up), None)
        if unit is None or self._streaks[unit.name].crashes >= CRASHES:
            return health, reason
        if Guard(self._unit).forbidden or await systemd.shuts_down():  # recovery sees to both
            paused = Coded(f"{PAUSED}: {reason}", Code.PAUSED)
            return (Health.DEGRADED, paused) if unit.job else (health, reason)
        by = await self._paused_by(systemd, unit, endings[unit.name])
        self._held = by in (PausedBy.HOLD, PausedBy.UNSEEN)
        if by is None:
            return health, reason
        lasts = min(max(unit.stop_within for unit in units), AS_THE_UNIT_ASKS) + self._start_within
        if by is not PausedBy.ORDER:
            lasts = lasts + unit.restart_after if by is PausedBy.ITSELF else math.inf
        return Health.DEGRADED, Pause(_SAYS[by].format(unit.name), by, lasts, health)

    async def _paused_by(self, systemd: Manager, unit: Unit, ending: Ending) -> PausedBy | None:
        """Return who has taken the unit down on purpose, or None if it has failed."""
        if unit.job:
            restarts_itself = ending in (Ending.CRASHED, Ending.ITSELF) and not self._held
            return PausedBy.ITSELF if restarts_itself else PausedBy.ORDER
        if not unit.down:
            recycled = ending is not Ending.CRASHED and unit.ran_for >= SHORTEST_RUN
            return PausedBy.ITSELF if recycled else None
        ordered, in_order = ending is Ending.ORDERED, unit.active == "inactive"
        unseen = ending is Ending.UNSEEN and (in_order or unit.told_to_end or self._held)
        if unseen and self._stop_holds:
            return PausedBy.UNSEEN
        if not self._held and (ordered or in_order) and packages.being_changed():
            self._by_package = True
            return PausedBy.PACKAGES
        if self._by_package or not (ordered and self._stop_holds):
            return None
        # systemd itself orders the stop of a unit whose device or mount has gone.
        lost = [name for name in unit.bound_to if not (await systemd.unit(name)).up]
        return None if lost and not self._held else PausedBy.HOLD

    def _started_again(self, units: list[Unit], endings: dict[str, Ending]) -> Pause | None:
        """Return the pause of a unit that has another run than when all were last up."""
        before, self._invocations = self._invocations, {u.name: u.invocation for u in units}
        self._held = self._by_package = False
        for unit in units:
            if before.get(unit.name, unit.invocation) != unit.invocation:
                by = PausedBy.ORDER if endings[unit.name] is Ending.ORDERED else PausedBy.ITSELF
                return Pause(_SAYS[by].format(unit.name), by, 0.0, Health.OK)
        return None

    def _seen(self, unit: Unit, crashes: int) -> tuple[Health, str]:
        """Return a unit's health. On its way up or down it is neither well nor failed."""
        before = self._streaks.get(unit.name, Streak())
        streak = self._streaks[unit.name] = before.after(crashes, up=unit.up, now=clock.monotonic())
        if unit.down:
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
