"""Writes a large new file beside a running service: sparse, and without filling the page cache."""

import errno
import os
from collections.abc import Callable, Mapping
from pathlib import Path

from holdfast.local.volume_image.image import data_blocks

SYNC_EVERY = 16 << 20
"""Bytes. A volume's flush on the same disk may have to wait for that many."""


def require_room(folder: Path, keep_free: Mapping[int, int], count: int) -> None:
    """Raise OSError unless `count` bytes fit into the folder. `keep_free`: the bytes that must stay
    free, by the device number of a file system."""
    if kept := keep_free.get(folder.stat().st_dev):
        disk = os.statvfs(folder)
        if (free := disk.f_bavail * disk.f_frsize) - kept < count:
            raise OSError(
                errno.ENOSPC,
                f"too little space: {-(-count >> 20)} MiB more are needed, {free >> 20} MiB are "
                f"free, and {kept >> 20} MiB stay free for the node's state and copies",
            )


class SparseFile:
    """A new, empty file. `require_room` gets the bytes of each write before it, and may raise."""

    def __init__(self, fd: int, require_room: Callable[[int], None]) -> None:
        self._fd = fd
        self._require_room = require_room
        self._unsynced = 0

    def write(self, offset: int, data: bytes) -> None:
        """Blocks of zeroes stay holes. Raises OSError."""
        if blocks := list(data_blocks(data)):
            self._require_room(len(data))
        for start, block in blocks:
            done = 0
            while done < len(block):
                done += os.pwrite(self._fd, block[done:], offset + start + done)
            self._unsynced += done
        if self._unsynced >= SYNC_EVERY:
            self._sync()

    def finish(self, size: int) -> None:
        """Set the size, and make the content durable. Raises OSError."""
        os.ftruncate(self._fd, size)
        self._sync()

    def _sync(self) -> None:
        os.fdatasync(self._fd)
        os.posix_fadvise(self._fd, 0, 0, os.POSIX_FADV_DONTNEED)
        self._unsynced = 0
