"""What a power cut ends and the death of all processes of a simulated host does not.

The kernel is shared by all hosts here: it keeps mounts and loop devices of a host that is dead, and
/run what was noted of them. PostgreSQL's backends are in sessions of their own, so that whoever
kills the host's misses them. None of them can reach the volume any more, because the data path
is gone.
"""

import contextlib
import os
import shutil
import signal
import time
from pathlib import Path

from holdfast.kinds.filesystem import notes
from holdfast.kinds.filesystem.task import Task
from holdfast.local import mounts
from tests.support.mounting import unmount
from tests.system.volumes.tools import run

WITHIN = 30.0


def clear(folder: Path) -> None:
    """Kill who uses a mount below `folder`, unmount all, and see that no loop device is left."""
    noted = notes.folder(Task(mountpoint=str(folder / "root")))
    deadline = time.monotonic() + WITHIN
    detached = set[str]()
    while left := _step(folder, noted, detached):
        assert time.monotonic() < deadline, f"of a host without power there is still: {left}"
        time.sleep(0.05)
    shutil.rmtree(noted, ignore_errors=True)


def _step(folder: Path, noted: Path, detached: set[str]) -> list[str]:
    """The innermost first: a loop device's file keeps its name only while its mount is there."""
    users = _users(folder)
    for pid in users:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    mounted, disks, loops = _mounts(folder), _mounts(noted), _loops(noted)
    if mounted:
        unmount(Path(mounted[0]), "--lazy")
    elif loops:
        # It goes by itself, maybe at this moment, and another test may take its number.
        for device in {one.split()[0] for one in loops} - detached:
            detached.add(device)
            with contextlib.suppress(AssertionError):
                run("losetup", "--detach", device)
    elif disks:
        run("umount", "--lazy", disks[0])
    return [*map(str, users), *mounted, *disks, *loops]


def _users(folder: Path) -> list[int]:
    """Processes that work in it: every one of PostgreSQL does so in its data directory."""
    users = []
    for entry in Path("/proc").iterdir():
        if entry.name.isdecimal():
            with contextlib.suppress(OSError):
                if Path(os.readlink(entry / "cwd")).is_relative_to(folder):
                    users.append(int(entry.name))
    return users


def _mounts(folder: Path) -> list[str]:
    return [one.point for one in mounts.below(mounts.read(), str(folder))]


def _loops(folder: Path) -> list[str]:
    """Each with its file. One that is just being detached is listed without."""
    listed = run("losetup", "--list", "--noheadings", "--output", "NAME,BACK-FILE").splitlines()
    return [line for line in listed if Path(line.partition(" ")[2].strip()).is_relative_to(folder)]
