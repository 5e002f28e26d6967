"""A host's hardware watchdog: it counts on, whatever becomes of the hands or of the host."""

from typing import TYPE_CHECKING

from tests.simulation.simulator.places import Place

if TYPE_CHECKING:
    from tests.simulation.simulator.world import World


class Timer:
    """The device below recovery's `Watchdog`."""

    def __init__(self, world: World, place: Place) -> None:
        self._world, self._place = world, place
        self.armed = False
        self._timeout = self._usual = self.shorter = 0
        self._round = 0

    def open(self, timeout: int, *, idle: bool) -> int:
        """Armed; a device that is open already is petted."""
        self._timeout = self._usual = timeout
        self.shorter = timeout // 2
        self.armed = True
        self._count()
        return timeout

    def pet(self, *, shorter: bool = False) -> None:
        """Restart the countdown, with the usual time-out or with the shorter one."""
        if shorter:
            self._world.seen["a watchdog gets its shorter time-out"] += 1
        self._timeout = self.shorter if shorter else self._usual
        self._count()

    def released(self) -> None:
        """The hands died with it open: the kernel pets it once more (`watchdog_release`)."""
        if self.armed:
            self._count_anew()

    def close(self) -> None:
        """Disarmed."""
        self.reset()

    def reset(self) -> None:
        """Nothing counts any more: it was disarmed, or the host has lost its power."""
        self.armed = False
        self._round += 1

    def _count(self) -> None:
        self._world.invariants.on_pet(self._place, self._timeout)
        self._count_anew()

    def _count_anew(self) -> None:
        world, place = self._world, self._place
        self._round += 1
        at = world.engine.now + self._timeout / place.rate
        world.engine.at(at, self._fire, self._round)

    def _fire(self, round_: int) -> None:
        if round_ != self._round or not self.armed:
            return
        world, place = self._world, self._place
        world.seen["watchdog resets a host"] += 1
        world.power_off(place, "is reset by its watchdog")
        world.engine.after(4.0, world.power_on, place)
