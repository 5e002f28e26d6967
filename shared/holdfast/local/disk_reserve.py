"""Reserves disk space, so that state can be written after others have filled the disk.

A small file is two: the one that counts, and one beside it, `.new`, over which the next state is
written before they change places. Neither ever gives its blocks back. A file that grows has blocks
beyond its end. File systems that write nothing in place, as btrfs and zfs, keep no such promise.
"""

import contextlib
import ctypes
import errno
import os
import sys
from pathlib import Path

from holdfast.local.files import PRIVATE, replace_atomically, sync_folder
from holdfast.local.paths import STATE, STORE

LEAST = 16 * 1024
RESERVE_PERCENT = 5
MIN_RESERVE = 32 * 2**20
MAX_RESERVE = 2**30
STATE_FOLDERS = (STATE, STORE)
"""Of an installed place, unless HOLDFAST_STATE names another."""
_EXCHANGE = 2
_KEEP_SIZE = 1
_HERE = -100
_libc = ctypes.CDLL(None, use_errno=True)


def reserve(size: int) -> int:
    """The bytes that are reserved on a file system of that size."""
    return min(max(size * RESERVE_PERCENT // 100, MIN_RESERVE), MAX_RESERVE)


def room(path_or_fd: os.PathLike[str] | str | int, leaving: float = 1.0) -> int:
    """The bytes that Holdfast may still write on the file system of an existing path or an open
    file, `leaving` this part of the reserve for votes, leases and the bus. Raises OSError."""
    disk = os.statvfs(path_or_fd)
    if not disk.f_blocks:  # ramfs and some FUSE file systems report no size
        return sys.maxsize
    kept = int(leaving * reserve(disk.f_blocks * disk.f_frsize))
    return max(0, disk.f_bavail * disk.f_frsize - kept)


def require(path: Path, count: int) -> None:
    """Raise OSError unless the file system of an existing path has `room` for so many bytes."""
    if room(path) < count:
        problem = "too little space is left beyond the disk's reserve for votes and leases"
        raise OSError(errno.ENOSPC, problem, str(path))


def require_near_state(path: Path, count: int) -> None:
    """As `require`, but only on a file system that holds a state folder of this machine."""
    folders = filter(os.path.isdir, (*STATE_FOLDERS, os.environ.get("HOLDFAST_STATE", "")))
    if path.stat().st_dev in {os.stat(folder).st_dev for folder in folders}:
        require(path, count)


def store_json(path: Path, content: bytes, *, sync: bool = True) -> None:
    """Replace a JSON file; when this returns it survives a power loss, without `sync` only our
    death. Raises OSError. Blanks fill its room: they mean nothing after JSON."""
    beside = path.with_name(path.name + ".new")
    size = _write_over(beside, content, sync=sync)
    if not _exchange(beside, path):
        beside.replace(path)
        with contextlib.suppress(OSError):
            replace_atomically(beside, b" " * size)
    if sync:
        sync_folder(path.parent)


def keep(fd: int, size: int) -> bool:
    """Have blocks for so many bytes of a file, also beyond its end. False: the disk is full."""
    if _libc.fallocate(fd, _KEEP_SIZE, ctypes.c_int64(0), ctypes.c_int64(size)) == 0:
        return True
    return ctypes.get_errno() not in (errno.ENOSPC, errno.EDQUOT)


def _write_over(path: Path, content: bytes, *, sync: bool) -> int:
    """The file's size, which never shrinks: what is cut off would be room for others."""
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, PRIVATE)
    with open(fd, "wb") as file:
        size = max(os.fstat(fd).st_size, -(-len(content) // LEAST) * LEAST)
        file.write(content.ljust(size))
        file.flush()
        if sync:
            os.fsync(fd)
    return size


def _exchange(one: Path, other: Path) -> bool:
    """Let two files change places at once. False: one is missing, or this system cannot."""
    names = (_HERE, os.fsencode(one), _HERE, os.fsencode(other))
    return bool(_libc.renameat2(*names, _EXCHANGE) == 0)
