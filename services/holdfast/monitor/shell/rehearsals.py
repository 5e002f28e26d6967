"""What rehearsals use of this host, so that the probes leave it out.

A rehearsal is killed before any group starts here, so its share says nothing about the node.
"""

import contextlib
import math
import os
from pathlib import Path

from holdfast import clock
from holdfast.kinds.volume.attaching.attachments import rehearsed_paths
from holdfast.local import cgroup
from holdfast.local.rehearsing import FOLDER, SLICE
from holdfast.local.threads import SharedCall
from holdfast.monitor.shell import counters

READ_WITHIN = 1.0
DEVICE_LINGERS = 5.0
"""Seconds after its removal in which the kernel's messages about a device are still read."""


def slices() -> list[Path]:
    """The control groups of the rehearsals on this host."""
    try:
        runs = os.listdir(FOLDER)
    except OSError:
        return []
    return list(cgroup.of_systemd(SLICE).path.parent.glob(f"{SLICE}*")) if runs else []


def memory() -> int:
    """The bytes that the end of the rehearsals would make available."""
    read = (counters.numbers(path / "memory.stat") for path in slices())
    return sum(one.get("anon", 0) + one.get("shmem", 0) for one in read)


class Average:
    """Decays as the kernel's averages over `window` seconds do."""

    def __init__(self, window: float) -> None:
        self._window, self._at = window, clock.monotonic()
        self.value = 0.0

    def take(self, sample: float) -> float:
        """The average, if `sample` has held since the last one."""
        now = clock.monotonic()
        kept, self._at = math.exp((self._at - now) / self._window), now
        self.value = self.value * kept + sample * (1 - kept)
        return self.value


class Pressure:
    """Of `cpu`, `memory` or `io`. Figures are the percentage `some avg10`."""

    def __init__(self, resource: str) -> None:
        self._file, self._own = f"{resource}.pressure", Average(10.0)
        self._before = 0.0

    def without(self, whole: float) -> float:
        """The host's pressure without that of rehearsals, also of those that have just ended."""
        self._own.take(0.0)
        if running := slices():
            self._own.value = max(self._own.value, sum(map(self._of, running)))
        if self._own.value < 1.0:
            self._before = whole
            return whole
        # Others may wait at the same moments, which the difference alone would hide. Processes in
        # the root group have no figure of their own, so what was there before stands, too.
        beside = cgroup.of_systemd(SLICE).path.parent.glob("*/")
        others = sum(self._of(path) for path in beside if not path.name.startswith(SLICE))
        return min(whole, max(others, whole - self._own.value, self._before))

    def _of(self, group: Path) -> float:
        with contextlib.suppress(OSError, ValueError, IndexError):
            return float((group / self._file).read_text().split()[1].removeprefix("avg10="))
        return 0.0


class Load:
    """The part of the load average that rehearsals cause."""

    def __init__(self) -> None:
        self._own = Average(60.0)
        self._count = SharedCall(lambda: counters.busy_threads(slices()))

    async def without(self, whole: float) -> float:
        """The host's load without that part."""
        busy = 0
        with contextlib.suppress(OSError):
            busy = await self._count(READ_WITHIN) if slices() else 0
        return max(0.0, whole - self._own.take(busy))


class Devices:
    """The block devices of rehearsals. Their errors are expected: a view is cut while in use."""

    def __init__(self) -> None:
        self._until: dict[str, float] = {}

    def names(self) -> set[str]:
        """Those that exist, and those that were there at the last call."""
        now = clock.monotonic()
        last = {name: min(end, now + DEVICE_LINGERS) for name, end in self._until.items()}
        self._until = {name: end for name, end in last.items() if now < end}
        if paths := rehearsed_paths():
            self._until |= dict.fromkeys(_devices(paths), math.inf)
        return set(self._until)


def _devices(paths: set[str]) -> set[str]:
    found = {path.removeprefix("/dev/") for path in paths if path.startswith("/dev/")}
    for backing in Path("/sys/block").glob("loop*/loop/backing_file"):
        with contextlib.suppress(OSError):
            if backing.read_text(errors="replace").startswith(f"{FOLDER}/"):
                found.add(backing.parts[3])
    return found
