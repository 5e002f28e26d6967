"""The loop devices of one container.

They belong to the one kernel, and Holdfast tells them apart by paths that are the same in every
container. So each container sees only devices of its own, in /dev and in /sys/block.
"""

import contextlib
import errno
import fcntl
import shutil
from pathlib import Path

from tests.support.waiting import wait_for

COUNT = 8
_LOOP_CLR_FD, _LOOP_CTL_ADD, _LOOP_CTL_REMOVE = 0x4C01, 0x4C80, 0x4C81
_NUMBERS = range(200, 1000)
"""Far above those that `losetup --find` gives to other tests."""
_BLOCKS = Path("/sys/devices/virtual/block")


class LoopDevices:
    def __init__(self, sys_block: Path) -> None:
        self._sys_block = sys_block
        self._numbers: list[int] = []

    def add(self, root: Path) -> None:
        """Create the devices, and have the system in `root` make their nodes at each boot."""
        shutil.copy(Path(__file__).with_name("losetup"), root / "usr/local/sbin")
        for _ in range(COUNT):
            self._numbers.append(_create())
            name = f"loop{self._numbers[-1]}"
            (self._sys_block / name).mkdir(parents=True)
            node = f"b /dev/{name} 0600 - - - {(_BLOCKS / name / 'dev').read_text()}"
            (root / f"etc/tmpfiles.d/{name}.conf").write_text(node)

    def binds(self) -> list[str]:
        """Return the options for systemd-nspawn. The container may tune its devices' queues."""
        own = [f"--bind={_BLOCKS}/loop{n}:/sys/block/loop{n}" for n in self._numbers]
        return [f"--bind-ro={self._sys_block}:/sys/block", *own]

    def detach(self) -> None:
        """Free the devices of a container that has ended."""
        wait_for(lambda: all(map(_detach, self._numbers)), "loop devices are free", 60, every=0.02)

    def remove(self) -> None:
        while self._numbers:
            with open("/dev/loop-control") as control, contextlib.suppress(OSError):
                fcntl.ioctl(control, _LOOP_CTL_REMOVE, self._numbers.pop())  # refused while in use


def _create() -> int:
    with open("/dev/loop-control") as control:
        for number in _NUMBERS:
            try:
                return fcntl.ioctl(control, _LOOP_CTL_ADD, number)
            except OSError as error:
                if error.errno != errno.EEXIST:
                    raise
    raise AssertionError("no number is left for a loop device")


def _detach(number: int) -> bool:
    """Return whether the device is free."""
    backing = _BLOCKS / f"loop{number}/loop/backing_file"
    with contextlib.suppress(OSError):
        # A file whose mount has ended has lost its folders. Any other is not ours to touch.
        if backing.read_text().count("/") == 1:
            with open(f"/dev/loop{number}", "rb", buffering=0) as device:
                fcntl.ioctl(device, _LOOP_CLR_FD)
    return not backing.exists()
