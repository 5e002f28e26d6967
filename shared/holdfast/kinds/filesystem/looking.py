"""How a file system is: whether it is mounted, for recovery, and whether it works."""

import contextlib
import mmap
import os
from enum import IntEnum

from holdfast.kinds.filesystem import mounts, notes, origin
from holdfast.kinds.filesystem.disk import Disk
from holdfast.kinds.filesystem.task import Task

SECTOR = 4096


class Answer(IntEnum):
    """Exit codes of a `command` resource's probe."""

    THERE = 0
    FAILED = 1
    UNCLEAR = 2
    GONE = 7


def probe(task: Task) -> tuple[Answer, str]:
    """From the mount table, which never hangs. Raises Problem, OSError: nobody can tell."""
    there = mounts.at(mounts.read(), task.mountpoint)
    if there is not None and origin.is_it(task, there):
        return Answer.THERE, f"{task.name} is mounted at {task.mountpoint}"
    if left := (Disk(task).left() if task.volume else "") or _busy(task):
        return Answer.FAILED, f"{task.name} is not mounted, but {left}"
    return Answer.GONE, f"{task.name} is not mounted at {task.mountpoint}"


def _busy(task: Task) -> str:
    note = notes.read(task)
    return notes.busy(note) if note is not None else ""


def look(task: Task) -> tuple[Answer, str]:
    """Whether it works: it may hang for as long as its disk does. Raises Problem, OSError."""
    there = mounts.at(mounts.read(), task.mountpoint)
    if there is None or not origin.is_it(task, there):
        return Answer.GONE, f"{task.mountpoint} was unmounted"
    if there.read_only and not task.read_only:
        return Answer.FAILED, (
            f"{task.mountpoint} is read-only: the kernel found errors, or it was remounted"
        )
    try:
        about = os.statvfs(task.mountpoint)
        if origin.block(there.source):
            with contextlib.suppress(PermissionError):  # as in a container: no fault of the disk
                _read(there.source)
    except OSError as error:
        return Answer.FAILED, f"its disk fails: {error.strerror}"
    free = about.f_bavail * about.f_frsize
    return Answer.THERE, f"mounted, {free / 2**30:.1f} GiB free"


def _read(device: str) -> None:
    """A sector from the disk itself, past every cache. Raises OSError."""
    fd = os.open(device, os.O_RDONLY | os.O_DIRECT | os.O_CLOEXEC)
    try:
        with mmap.mmap(-1, SECTOR) as room:
            os.preadv(fd, [room], 0)
    finally:
        os.close(fd)
