"""Names the files of a mounted file system that lie in given ranges of its device.

The search is a process of its own, so that a file system that hangs does not hang the service, and
an unmount may end it.
"""

import fcntl
import os
import struct
import sys
from bisect import bisect
from collections.abc import Iterator
from contextlib import suppress

import msgspec

from holdfast import clock
from holdfast.local import mounts, programs
from holdfast.local.environment import clean_environment
from holdfast.parsing.text import printable

MAX_FILES = 16
SEARCH_FOR = 10.0
"""Seconds."""
_TYPES = ("ext2", "ext3", "ext4", "xfs")
"""Their extents are offsets on the device. Those of btrfs are not."""
_FIEMAP = 0xC020660B
_HEAD, _EXTENT = struct.Struct("=QQIIII"), struct.Struct("=QQQ16xI12x")
_AT_ONCE = 256
_LAST, _UNKNOWN = 1, 2

Ranges = list[tuple[int, int]]


class Affected(msgspec.Struct, frozen=True):
    """`note`: why there may be other files, or why there are none."""

    files: list[str] = []
    note: str = ""


async def find(mountpoint: str, ranges: Ranges) -> Affected:
    """`ranges`: sorted offsets and lengths that do not overlap."""
    words = [sys.executable, "-m", __name__, mountpoint, msgspec.json.encode(ranges).decode()]
    result = await programs.run(words, 2 * SEARCH_FOR, clean_environment())
    try:
        return msgspec.json.decode(result.output, type=Affected)
    except msgspec.DecodeError:
        return Affected(note=f"the search for files failed: {result.diagnosis}"[:200])


def search(mountpoint: str, ranges: Ranges) -> Affected:
    """As `find`, in this process. Raises OSError."""
    point = os.path.realpath(mountpoint)
    mount = mounts.holding(mounts.read(), point)
    if mount is None or mount.point != point:
        return Affected(note="files cannot be named: the volume is not mounted")
    if mount.type not in _TYPES:
        return Affected(note=f"files cannot be named on {mount.type}")
    deadline, ends = clock.monotonic() + SEARCH_FOR, [sum(one) for one in ranges]
    files: list[str] = []
    for path in _paths(point):
        if clock.monotonic() > deadline:
            return Affected(files, f"the search for files was stopped after {SEARCH_FOR:g} s")
        with suppress(OSError):  # it was deleted meanwhile, or is itself damaged
            for start, length in _extents(path):
                index = bisect(ends, start)
                if index < len(ranges) and ranges[index][0] < start + length:
                    files.append(printable(os.fsencode(path).decode(errors="replace"))[-200:])
                    break
        if len(files) > MAX_FILES:
            return Affected(files[:MAX_FILES], "more files are affected")
    return Affected(files, "" if files else "no file lies there: it is free space or metadata")


def _paths(point: str) -> Iterator[str]:
    """Of the folders and regular files of one file system."""
    device, folders = os.stat(point).st_dev, [point]
    while folders:
        folder = folders.pop()
        yield folder
        with suppress(OSError), os.scandir(folder) as entries:
            for entry in entries:
                with suppress(OSError):
                    if entry.stat(follow_symlinks=False).st_dev != device:
                        continue
                    if entry.is_dir(follow_symlinks=False):
                        folders.append(entry.path)
                    elif entry.is_file(follow_symlinks=False):
                        yield entry.path


def _extents(path: str) -> Iterator[tuple[int, int]]:
    """Offset on the device and length. Raises OSError."""
    fd = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
    try:
        at, flags = 0, 0
        while not flags & _LAST:
            head = _HEAD.pack(at, (1 << 63) - 1 - at, 0, 0, _AT_ONCE, 0)
            buffer = bytearray(head + bytes(_AT_ONCE * _EXTENT.size))
            fcntl.ioctl(fd, _FIEMAP, buffer)
            count = _HEAD.unpack_from(buffer)[3]
            if not count:
                return
            mapped = buffer[_HEAD.size :][: count * _EXTENT.size]
            for logical, physical, length, flags in _EXTENT.iter_unpack(mapped):
                at = logical + length
                if not flags & _UNKNOWN:
                    yield physical, length
    finally:
        os.close(fd)


if __name__ == "__main__":
    os.nice(10)
    found = search(sys.argv[1], msgspec.json.decode(sys.argv[2], type=Ranges))
    sys.stdout.buffer.write(msgspec.json.encode(found))
