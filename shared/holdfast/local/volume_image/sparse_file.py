"""Writes a large new file beside a running service: sparse, and without filling the page cache."""

import os
from collections.abc import Callable

from holdfast.local.volume_image.image import data_blocks

SYNC_EVERY = 16 << 20
"""Bytes. A volume's flush on the same disk may have to wait for that many."""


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
