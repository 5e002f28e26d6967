"""A deadline on the clock of leases, for which a thread sleeps (timerfd_create(2)).

Python's timed waits do not count the time for which a machine is suspended. This one does, and
another thread can move the deadline without waking the sleeper.
"""

import math
import os
import time

_LATEST = 2**31 - 2


class Alarm:
    """One deadline in seconds of `holdfast.clock.monotonic`. Its methods raise OSError."""

    def __init__(self) -> None:
        self._fd = os.timerfd_create(time.CLOCK_BOOTTIME)

    def set(self, deadline: float | None) -> None:
        """Replace the deadline. One in the past rings at once; None never rings."""
        nanoseconds = 0 if deadline is None else math.ceil(min(max(deadline, 1e-9), _LATEST) * 1e9)
        os.timerfd_settime_ns(self._fd, flags=os.TFD_TIMER_ABSTIME, initial=nanoseconds)

    def wait(self) -> None:
        """Block until the deadline has come. Each `set` rings once."""
        os.read(self._fd, 8)

    def close(self) -> None:
        """Release the timer, for which nobody may wait any more."""
        os.close(self._fd)
