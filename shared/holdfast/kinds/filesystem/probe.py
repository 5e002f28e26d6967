"""Probes a file system: whether it is mounted, for recovery, and whether it works."""

import contextlib
import ctypes
import errno
import mmap
import os
import struct
from enum import IntEnum

from holdfast.kinds.filesystem import mounting, notes, origin, remains
from holdfast.kinds.filesystem.disk import Disk
from holdfast.kinds.filesystem.task import ALONE, FIRST, Problem, Task, path_of
from holdfast.local import block_device, mounts
from holdfast.local.mounts import NETWORK, Mount

SECTOR = 4096
FILLS_AT = 10
"""Per cent free. A folder that is bound from a larger file system is left to the probe `space`."""
_NEVER_WRITABLE = ("squashfs", "erofs", "iso9660", "cramfs")
_REFUSED = (errno.EACCES, errno.EPERM, errno.ENOSPC, errno.EDQUOT)
"""A file system that answers a write like this works."""
_BROKEN = (errno.EIO, errno.EROFS, errno.EUCLEAN, errno.EBADMSG, errno.ESTALE, errno.ENOTCONN)
_NOW, _OMIT = (1 << 30) - 1, (1 << 30) - 2


class Answer(IntEnum):
    """Exit codes of a `command` resource's probe."""

    THERE = 0
    FAILED = 1
    UNCLEAR = 2
    FULL = 3
    """Only of `inspect`: it works, but has little room left, or none."""
    GONE = 7


def probe(task: Task) -> tuple[Answer, str]:
    """From the mount tables, which never hang. Raises Problem, OSError: nobody can tell."""
    if found := origin.find(task):
        if why := origin.displaced(task, found[0]):
            return Answer.FAILED, why
        return Answer.THERE, f"{task.name} is mounted at {task.mountpoint}"
    if left := (Disk(task).left() if task.volume else "") or _left(task):
        return Answer.FAILED, f"{task.name} is not mounted, but {left}"
    return Answer.GONE, f"{task.name} is not mounted at {task.mountpoint}"


def _left(task: Task) -> str:
    if (note := notes.read(task)) is None:
        return ""
    if copies := remains.find(task).placed:
        return f"it still is at {copies[0]}"
    return remains.busy(note)


def inspect(task: Task) -> tuple[Answer, str]:
    """Whether the file system works, and why not. This may hang for as long as its disk does.
    Raises Problem, OSError."""
    answer, why = _inspect(task)
    if answer is Answer.FAILED and task.volume and (device := Disk(task).disconnected()):
        return answer, f"{device} has lost its connection to volume {task.volume}, so {why}"
    return answer, why


def _inspect(task: Task) -> tuple[Answer, str]:
    if not (found := origin.find(task)):
        return Answer.GONE, f"{task.mountpoint} was unmounted"
    there, note = found[0], notes.read(task)
    if why := origin.displaced(task, there):
        return Answer.FAILED, why
    writable = not task.read_only and there.type not in _NEVER_WRITABLE
    if "shutdown" in there.options:
        return Answer.FAILED, f"the kernel has shut {task.mountpoint} down"
    if there.read_only and writable:
        return Answer.FAILED, (
            f"{task.mountpoint} is read-only: the kernel found errors, or it was remounted"
        )
    try:
        about = os.statvfs(task.mountpoint)
        with contextlib.suppress(PermissionError):  # as in a container: no fault of the disk
            os.stat(task.mountpoint)
            if note is not None and note.disk:
                _read(note.disk)
    except OSError as error:
        return Answer.FAILED, f"its disk fails: {error.strerror}"
    if writable and (why := _unwritable(there)):
        return Answer.FAILED, f"{task.mountpoint} takes no writes: {why}"
    free = about.f_bavail * about.f_frsize
    grow = "raise its volume's `size` with `holdfast config edit`" if task.volume else "enlarge it"
    if writable and (lack := full(about)):
        return Answer.FULL, f"{task.mountpoint} is full: {lack}; delete data, or {grow}"
    if writable and there.root == "/" and (lack := full(about, FILLS_AT)):
        return Answer.FULL, f"{task.mountpoint} is filling up: {lack}; delete data, or {grow}"
    return Answer.THERE, f"mounted, {free / 2**30:.1f} GiB free"


def full(about: os.statvfs_result, percent: int = 1) -> str:
    """What has run out; empty if nothing. One percent of a very large disk is still room. Pure."""
    free = about.f_bavail * about.f_frsize
    if 100 * about.f_bavail < percent * about.f_blocks and free < percent**2 * 2**30:
        return f"{free / 2**20:.1f} MiB free"
    if 100 * about.f_favail < percent * about.f_files and about.f_favail < percent**2 * 1000:
        return f"{about.f_favail} inodes free"
    return ""


def _read(disk: str) -> None:
    """A sector from the disk itself, past every cache. Raises OSError."""
    fd = block_device.open_reading(disk, os.O_DIRECT)
    try:
        with mmap.mmap(-1, SECTOR) as room:
            os.preadv(fd, [room], 0)
    finally:
        os.close(fd)


def _unwritable(mount: Mount) -> str:
    """The error of a file system that the kernel has given up; "" if a write works or is merely
    refused. Raises OSError: the answer tells nothing."""
    try:
        _write(mount.point)
    except OSError as error:
        exported_read_only = error.errno == errno.EROFS and mount.type in NETWORK
        if error.errno in _REFUSED or exported_read_only:
            return ""
        if error.errno not in _BROKEN:
            raise
        return os.strerror(error.errno)
    return ""


def _write(folder: str) -> None:
    """Write without giving anything a name: a program such as initdb wants its folder empty."""
    try:
        fd = os.open(folder, os.O_TMPFILE | os.O_WRONLY | os.O_CLOEXEC, 0o600)
    except OSError as error:
        if error.errno != errno.EOPNOTSUPP:
            raise
        _touch(folder)
        return
    try:
        os.write(fd, b"\n")
        os.fsync(fd)
    finally:
        os.close(fd)


def _touch(folder: str) -> None:
    """Set only the access time, which `os.utime` cannot: for NFS and others without O_TMPFILE."""
    times = struct.pack("llll", 0, _NOW, 0, _OMIT)
    failed = ctypes.CDLL(None, use_errno=True).utimensat(-1, os.fsencode(folder), times, 0)
    if failed and (code := ctypes.get_errno()) not in (errno.EOPNOTSUPP, errno.ENOSYS):
        raise OSError(code, os.strerror(code))


def check(task: Task, known: list[str]) -> None:
    """Raises Problem, OSError."""
    device = path_of(task.device)
    if ALONE in known and origin.is_local(device) and not os.path.exists(device):
        raise Problem(f"{device} is not there on this node: is its disk connected?")
    there = mounts.at(mounts.read(), task.mountpoint)
    if there is not None and there.type != "autofs":
        raise Problem(f"{there.source} is mounted at {task.mountpoint}: unmount it")
    if there is None and (hidden := mounting.content_of(task.mountpoint)) and FIRST in known:
        raise Problem(
            f"{task.mountpoint} holds {hidden}, which the mount would hide: move that away"
        )
