"""The time of this machine, read in one place.

Leases and deadlines use CLOCK_BOOTTIME: unlike CLOCK_MONOTONIC it goes on while the machine is
suspended, so a host that slept past its lease knows so when it wakes. Wall time labels events,
and serves the dates that people give. A wait that must outlast its process stores a `read`.
"""

import functools
import time
from pathlib import Path

from holdfast.timing import Clocks


def monotonic() -> float:
    """Seconds since boot, suspension included. Comparable between processes of one boot."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


@functools.cache
def kernel_boot() -> str:
    """Return the id of the kernel's boot, within which `monotonic` is comparable."""
    return Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()


def read() -> Clocks:
    """Read both clocks."""
    return Clocks(boot=kernel_boot(), monotonic=monotonic(), wall=time.time())


def changed_within(file: str | Path, seconds: float) -> bool:
    """Return whether the file was changed lately; a time far in the future is not. Raises OSError.

    A file has only a wall time, so a step of the clock makes it look old until its next change.
    """
    return abs(time.time() - Path(file).stat().st_mtime) < seconds


def wall_time() -> str:
    """RFC 3339 UTC time with microseconds, for display only."""
    return wall_time_ago(0.0)


def wall_time_ago(seconds: float) -> str:
    """The wall time so many seconds ago, in the same form."""
    return Clocks(wall=read().wall - seconds).time
