"""Decides when the node's watchdog is armed, petted and disarmed. Times are monotonic seconds.

The promise that the decider builds on: whatever runs here, runs under an armed watchdog, and that
one resets the node before the lease ends, unless a majority renews it. So it is

- armed before the first start, and disarmed only when every group was seen to be stopped;
- petted only on the ground of an acknowledged renewal: while its time-out ends before the lease;
- given a shorter time-out while votes are so late that the lease never outlasts the usual one;
- left armed when this service ends or dies: its successor has to be back in time.

One that turns out not to be stoppable serves for nothing, and would reset an idle node: nothing is
started, and it is petted for as long as this service lives, lease or not.
"""

import logging
from collections.abc import Callable
from typing import Protocol

from holdfast.recovery.shell.lease.watchdog_device import Unstoppable, WatchdogError
from holdfast.wire import WatchdogReport

TRY_IDLE = 20.0
"""An idle node tries its device once, this long after any countdown of an earlier process."""
TRY_AGAIN = 10.0
"""Seconds until a watchdog that could not be armed is tried again."""
JUST_BEFORE = 0.02
"""Seconds by which a timer may be late."""
WORTH_SHORTENING = 1.0
"""Seconds by which the shorter time-out must postpone the reset, before it replaces the usual."""
NOT_FRESH = "the lease was not renewed recently enough to arm the watchdog"
_log = logging.getLogger("holdfast.recovery")


class Device(Protocol):
    """A watchdog device. All methods raise WatchdogError; `open` and `close` raise Unstoppable."""

    shorter: int
    """A shorter time-out that the open device is known to keep, in seconds; 0 if it has none."""

    def open(self, timeout: int, *, idle: bool) -> int:
        """It counts down at most `timeout` seconds from now, again and again from each `pet`.

        Returns how many it counts. `idle`: nothing runs that it has to end.
        """
        ...

    def pet(self, *, shorter: bool = False) -> None:
        """Restart the countdown, with the usual time-out or with the shorter one."""

    def close(self) -> None:
        """Stop counting; if that cannot be done, it counts on."""


class Watchdog:
    """The watchdog of a node, or of one that has none."""

    def __init__(
        self,
        device: Device | None,
        timeout: int,
        present: Callable[[], bool] = lambda: True,
        counts: Callable[[], bool] = lambda: False,
    ) -> None:
        """`present` and `counts` tell, without arming it, whether the device is there and runs."""
        self._present, self._counts = present, counts
        self._device, self._longest = device, timeout
        self._timeout = timeout
        """What was granted last."""
        self._armed = self._unstoppable = False
        self._shortened = False
        self._petted_at = 0.0
        self._unpetted = 0
        """Pets in a row that have failed."""
        self._problem = ""
        self._again_at = self._first_tick = 0.0

    def report(self) -> WatchdogReport | None:
        """What the pulse says of it; None without one."""
        if self._device is None:
            return None
        problem = self._problem
        # A device that keeps refusing may be gone, and then resets nothing: that is no proof.
        armed = self._armed and self._unpetted < 2
        return WatchdogReport(armed=armed, timeout=float(self._timeout), problem=problem)

    def arm(self, valid_until: float, now: float, *, owns: bool) -> str:
        """Before a start: armed when this returns nothing; else why nothing may be started."""
        if self._device is None or self._armed:
            return ""
        if not self._unstoppable:
            if valid_until - now < self._longest:
                return NOT_FRESH
            self._open(now, idle=not owns)
        return f"the watchdog cannot be armed: {self._problem}" if self._problem else ""

    def tick(self, valid_until: float, now: float, *, owns: bool) -> None:
        """Pet while the lease outlasts the watchdog's time. `owns`: something may run here."""
        if self._device is None:
            return
        self._first_tick = self._first_tick or now
        untried = not self._again_at and now >= self._first_tick + self._longest + TRY_IDLE
        if self._unstoppable or (self._armed and valid_until - now >= self._timeout):
            self._pet(now)
        elif self._needs_shorter(valid_until, now):
            self._pet(now, shorter=True)
        elif self._armed or valid_until - now < self._longest:
            return
        elif now >= self._again_at and (owns or untried or self._problem or self._seems_lost()):
            self._open(now, idle=not owns)
            if not owns:
                self.idle()  # it was only tried whether it can be armed

    def last_pet(self, valid_until: float) -> float | None:
        """Return when to tick, so that the watchdog acts at the end of the lease and no earlier.

        A node that is cut off then has the time to stop everything, and to disarm it.
        """
        if self._device is None or not self._armed:
            return None
        timeout = self._device.shorter if self._shortened else self._timeout
        return valid_until - timeout - JUST_BEFORE

    def idle(self) -> None:
        """Every group was seen to be stopped: nothing here needs to be ended."""
        if self._device is None or not self._armed:
            return
        try:
            self._device.close()
            self._armed = False
        except WatchdogError as error:
            self._refused(error)

    def _needs_shorter(self, valid_until: float, now: float) -> bool:
        """Return whether late votes have extended the lease beyond the watchdog's countdown."""
        assert self._device is not None
        shorter = self._device.shorter
        if not self._armed or not 0 < shorter <= valid_until - now:
            return False
        return self._shortened or now + shorter > self._petted_at + self._timeout + WORTH_SHORTENING

    def _seems_lost(self) -> bool:
        """Return whether the unarmed device is gone, or another program has started it.

        Before the first try, it may count for an earlier process, which must not be called off.
        """
        return not self._present() or (bool(self._again_at) and self._counts())

    def _open(self, now: float, *, idle: bool) -> None:
        assert self._device is not None
        self._again_at = now + TRY_AGAIN
        try:
            self._timeout = self._device.open(self._longest, idle=idle)
        except WatchdogError as error:
            self._refused(error)
            return
        self._armed, self._unpetted, self._problem = True, 0, ""
        self._petted_at, self._shortened = now, False
        if self._timeout < self._longest:
            _log.warning(
                "the watchdog takes at most %d of %d s: a shorter stall resets this node",
                *(self._timeout, self._longest),
            )

    def _refused(self, error: WatchdogError) -> None:
        if isinstance(error, Unstoppable):
            self._unstoppable, self._armed = True, False
        self._log_problem(error)

    def _pet(self, now: float, *, shorter: bool = False) -> None:
        assert self._device is not None
        try:
            self._device.pet(shorter=shorter)
        except WatchdogError as error:
            self._log_problem(error)
            self._unpetted += 1
            return
        self._petted_at, self._shortened = now, shorter
        if self._unpetted and not self._unstoppable:
            self._unpetted, self._problem = 0, ""

    def _log_problem(self, error: WatchdogError) -> None:
        problem = f"{error.problem} ({error.place}); {error.cure}"
        if problem != self._problem:
            _log.critical("%s", error)
        self._problem = problem
