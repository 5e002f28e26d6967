"""Tells slow storage from storage that hangs, by the kernel's counters of completed requests.

Block devices and NFS mounts have such counters. Reading them never waits for the storage.
"""

import contextlib
import functools
import itertools
import math
import os
import re
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from holdfast import clock
from holdfast.local import block_device, kernel_file, mounts, proctable

SAMPLE_EVERY = 0.5
LONGEST = 900.0
"""Seconds by which slow storage prolongs one wait at most."""
MOST_THREADS = 2048
_NFS = ("nfs", "nfs4")
_MOUNT = re.compile(r"(?:no device|device \S*) mounted on (\S+) ")
# The fifth number is the bytes of the replies, and the eighth the milliseconds of the calls.
_CALLS = re.compile(r"\s+(READ|WRITE|COMMIT):(?: \d+){4} (\d{1,20})(?: \d+){2} (\d{1,20})")


class Counters(NamedTuple):
    """`reads` and `writes` rise as requests complete. `took` is the sum of their seconds."""

    reads: int = 0
    writes: int = 0
    took: float = 0.0


class Progress:
    """The progress of the storage behind some paths, in monotonic seconds.

    A path counts while it is a device in /dev, a mount point, or a folder on NFS. Any other
    folder shares its disk with the whole host, whose requests say nothing about it.
    """

    def __init__(self, paths: Iterable[str]) -> None:
        self.paths = tuple(map(os.path.normpath, paths))
        self._last: Mapping[str, Counters] = {}
        self.completed_at = -math.inf
        """When a request was last seen to complete."""
        self.wrote_at = -math.inf
        """The same for a write. Reads also complete on a file system that is frozen."""
        self.busy = 0.0
        """The seconds that completed requests have taken, and at most those that have passed."""
        self._began = clock.monotonic()

    def sample(self) -> None:
        """Read the counters."""
        with contextlib.suppress(OSError):
            self.take(_read(self.paths), clock.monotonic())

    def take(self, counters: Mapping[str, Counters], now: float) -> None:
        """Compare a reading with the one before."""
        pairs = [(self._last.get(name, new), new) for name, new in counters.items()]
        self._last = counters
        if any(new.writes > old.writes for old, new in pairs):
            self.wrote_at = now
        if took := [new.took - old.took for old, new in pairs if new[:2] != old[:2]]:
            self.busy = min(self.busy + max(0.0, *took), now - self._began)
            self.completed_at = now


def blocked(pids: Iterable[int]) -> bool:
    """Whether a thread of these processes sleeps as one does that waits for storage. May hang."""
    states = (proctable.thread_state(pid, one) for pid in pids for one in proctable.threads(pid))
    return b"D" in itertools.islice(states, MOST_THREADS)


def parse_mountstats(text: str) -> dict[str, Counters]:
    """The counters of each NFS mount, by mount point. Pure.

    Only replies count, because a call that times out is a completed one for the kernel.
    """
    found, point = dict[str, Counters](), ""
    for line in text.split("\n"):
        if mount := _MOUNT.match(line):
            point = mounts.unescape(mount[1])
        elif calls := _CALLS.match(line):
            reads, writes, took = found.get(point, Counters())
            read, written = (int(calls[2]), 0) if calls[1] == "READ" else (0, int(calls[2]))
            found[point] = Counters(reads + read, writes + written, took + int(calls[3]) / 1000)
    return found


@functools.lru_cache(maxsize=1)
def _table(_period: float) -> list[mounts.Mount]:
    """All actions share one reading, since a host may have thousands of mounts."""
    return mounts.read(mounts.host_table())


def _read(paths: Iterable[str]) -> dict[str, Counters]:
    table, devices, exports = _table(clock.monotonic() // SAMPLE_EVERY), set[str](), set[str]()
    for path in paths:
        if path.startswith("/dev/"):
            devices.add(block_device.number(path))
        elif (mount := mounts.holding(table, path)) and mount.type in _NFS:
            exports.add(mount.point)
        elif mount and mount.point == path:
            devices.add(mount.device)
    found = {}
    if exports:
        text = os.fsdecode(mounts.host_table().with_name("mountstats").read_bytes())
        every = parse_mountstats(text)
        found = {point: every[point] for point in exports & every.keys()}
    for device in devices:
        with contextlib.suppress(OSError):
            stat = [*map(int, kernel_file.read(f"/sys/dev/block/{device}/stat").split()), *[0] * 6]
            # Reads, writes, discards and flushes, of which older kernels lack the last two.
            took = (stat[3] + stat[7] + stat[14] + stat[16]) / 1000
            found[device] = Counters(stat[0], stat[4] + stat[11] + stat[15], took)
    return found
