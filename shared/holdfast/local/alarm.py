"""A deadline on the clock of leases, for which a thread sleeps (timerfd_create(2)).

Python's timed waits do not count the time for which a machine is suspended. This one does, and
another thread can move the deadline without waking the sleeper.
"""

import ctypes
import math
import os
import time

_ABSOLUTE = 1
_LATEST = 2**31 - 2
_libc = ctypes.CDLL(None, use_errno=True)
_TimerSetting = ctypes.c_long * 4
"""struct itimerspec: seconds and nanoseconds of the interval, then of the deadline."""


class Alarm:
    """One deadline in seconds of `holdfast.clock.monotonic`. Its methods raise OSError."""

    def __init__(self) -> None:
        self._fd = _checked(_libc.timerfd_create(time.CLOCK_BOOTTIME, os.O_CLOEXEC))

    def set(self, deadline: float | None) -> None:
        """Replace the deadline. One in the past rings at once; None never rings."""
        nanoseconds = 0 if deadline is None else math.ceil(min(max(deadline, 1e-9), _LATEST) * 1e9)
        setting = _TimerSetting(0, 0, *divmod(nanoseconds, 10**9))
        _checked(_libc.timerfd_settime(self._fd, _ABSOLUTE, setting, None))

    def wait(self) -> None:
        """Block until the deadline has come. Each `set` rings once."""
        os.read(self._fd, 8)

    def close(self) -> None:
        """Release the timer, for which nobody may wait any more."""
        os.close(self._fd)


def _checked(result: int) -> int:
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result
