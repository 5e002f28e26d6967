"""Notices when Holdfast detaches the device of a volume.

What the kernel has logged about such a device ends with it, and says nothing about the host.
"""

import contextlib
from pathlib import Path

from holdfast import clock
from holdfast.kinds.volume.attaching.attachments import attached_at
from holdfast.monitor.shell.rehearsals import DEVICE_LINGERS

BLOCKS = Path("/sys/block")


class VolumeDevices:
    """The nbd and loop devices through which this host attaches volumes."""

    def __init__(self) -> None:
        self.attached: dict[str, int] = {}
        """By name, the time at which each was attached, as of the last call of `detached`."""
        self._lingers_until: dict[str, float] = {}

    def detached(self) -> set[str]:
        """The names of those that were detached a moment ago, even if they are attached again."""
        now, before, self.attached = clock.monotonic(), self.attached, _attached()
        ended = [name for name, time in before.items() if self.attached.get(name) != time]
        lingering = {name: until for name, until in self._lingers_until.items() if now < until}
        self._lingers_until = lingering | dict.fromkeys(ended, now + DEVICE_LINGERS)
        return set(self._lingers_until)


def _attached() -> dict[str, int]:
    times = attached_at()
    found = {Path(path).name: time for path, time in times.items() if path.startswith("/dev/")}
    for backing in BLOCKS.glob("loop*/loop/backing_file") if times else ():
        with contextlib.suppress(OSError):
            if (file := backing.read_text(errors="replace").rstrip("\n")) in times:
                found[backing.parents[1].name] = times[file]
    return found
