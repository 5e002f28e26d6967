"""Brings the existing copy of a changed file up to date, by writing only the blocks that differ.

rsync's own update in place computes checksums of both files, and with `--sparse` punches a hole
for each block that ends in zeroes. For a database that takes many times as long as comparing.
"""

import contextlib
import errno
import os
from collections.abc import Callable
from typing import NamedTuple

CHUNK, BLOCK = 128 << 10, 4096
_REPLACED = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.ENXIO)


class File(NamedTuple):
    """A regular file, as a scan found it."""

    inode: int
    size: int
    mtime_ns: int


def patch(source: str, expected: File, copy: str, advance: Callable[[int], None]) -> None:
    """Give `copy` the content and time of `source`. `advance` hears of bytes done. Raises OSError.

    If `source` is another file by now, the copy is removed.
    """
    with contextlib.ExitStack() as files:
        try:
            theirs = os.open(source, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
        except OSError as error:
            if error.errno not in _REPLACED:
                raise
            os.unlink(copy)
            return
        files.callback(os.close, theirs)
        about = os.fstat(theirs)
        if about.st_ino != expected.inode:
            os.unlink(copy)
            return
        ours = files.enter_context(open(copy, "r+b", buffering=0)).fileno()
        os.ftruncate(ours, about.st_size)
        done = 0
        while (at := min(_data(fd, done, about.st_size) for fd in (theirs, ours))) < about.st_size:
            _patch_chunk(theirs, ours, at)
            advance(min(at + CHUNK, about.st_size) - done)
            done = at + CHUNK
        os.utime(ours, ns=(about.st_atime_ns, about.st_mtime_ns))


def _data(fd: int, offset: int, end: int) -> int:
    """The next offset that is not in a hole."""
    try:
        return os.lseek(fd, offset, os.SEEK_DATA)
    except OSError as error:
        if error.errno != errno.ENXIO:
            raise
        return end


def _patch_chunk(theirs: int, ours: int, offset: int) -> None:
    new, old = _read(theirs, offset), _read(ours, offset)
    if new == old:
        return
    for at in range(0, len(new), BLOCK):
        block = new[at : at + BLOCK]
        if block != old[at : at + BLOCK] and os.pwrite(ours, block, offset + at) < len(block):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


def _read(fd: int, offset: int) -> bytes:
    """A whole chunk, unless the file ends: a read may stop short before a bad sector."""
    found = b""
    while len(found) < CHUNK and (more := os.pread(fd, CHUNK - len(found), offset + len(found))):
        found += more
    return found
