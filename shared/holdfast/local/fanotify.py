"""The kernel's reports of which process uses which file: see fanotify(7). Needs Linux 5.9.

An event names its folder by a handle. Unlike a descriptor, a handle keeps no file system busy, and
no process ever waits for the reader.
"""

import ctypes
import os
import struct
from collections.abc import Iterator
from typing import NamedTuple

CLOSE_WRITE, OPEN, MOVED_TO, CREATE, EXECUTE, OVERFLOW = 0x8, 0x20, 0x80, 0x100, 0x1000, 0x4000
CLOSE_NOWRITE = 0x10
ON_CHILD = 0x0800_0000
ADD, REMOVE, FLUSH, FILESYSTEM = 0x1, 0x2, 0x80, 0x100
_CLOEXEC, _REPORT_DFID_NAME, _AT_FDCWD = 0x1, 0xC00, -100
_HEAD = struct.Struct("=I2xHQ4xi")
_INFO = struct.Struct("=4x3I")
_LIBC = ctypes.CDLL(None, use_errno=True)


class Event(NamedTuple):
    """`disk` is the `f_fsid` of the file system, and `folder` a `struct file_handle`."""

    mask: int
    pid: int
    disk: int = 0
    folder: bytes = b""
    name: bytes = b""


def new_queue() -> int:
    """The descriptor from which events are read. Raises OSError."""
    return _checked(_LIBC.fanotify_init(_CLOEXEC | _REPORT_DFID_NAME, os.O_RDONLY))


def mark(queue: int, action: int, mask: int, path: str) -> None:
    """Change the events that are reported of a folder, or of its file system. Raises OSError."""
    wanted = ctypes.c_uint64(mask)
    _checked(_LIBC.fanotify_mark(queue, action, wanted, _AT_FDCWD, os.fsencode(path)))


def parse(data: bytes) -> Iterator[Event]:
    """The events of one read. Pure."""
    start = 0
    while start < len(data):
        length, head, mask, pid = _HEAD.unpack_from(data, start)
        info, start = data[start + head : start + length], start + length
        if not info:
            yield Event(mask, pid)
            continue
        low, high, size = _INFO.unpack_from(info)
        handle, name = info[12 : 20 + size], info[20 + size :]
        yield Event(mask, pid, high << 32 | low, handle, name.partition(b"\0")[0])


def path_of(handle: bytes, mount_point: str) -> str:
    """The path of a folder on the file system that is mounted there. Raises OSError."""
    mount = os.open(mount_point, os.O_RDONLY | os.O_DIRECTORY)
    try:
        folder = _checked(_LIBC.open_by_handle_at(mount, handle, os.O_PATH | os.O_CLOEXEC))
    finally:
        os.close(mount)
    try:
        return os.readlink(f"/proc/self/fd/{folder}")
    finally:
        os.close(folder)


def _checked(result: int) -> int:
    if result < 0:
        raise OSError(code := ctypes.get_errno(), os.strerror(code))
    return result
