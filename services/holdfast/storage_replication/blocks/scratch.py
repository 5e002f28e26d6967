"""The files of a view: sparse, without a name, and never synced."""

import contextlib
import errno
import os
import tempfile
from collections.abc import Iterable
from pathlib import Path

from holdfast.local import disk_reserve
from holdfast.storage_replication.blocks.rawfile import punch_hole, seek


def _room(where: Path | int, keep_free: float) -> int:
    disk = os.statvfs(where)
    above = int((disk.f_bavail - disk.f_blocks * keep_free / 100) * disk.f_frsize)
    room = disk_reserve.room(where)
    return max(0, min(room, above)) if disk.f_blocks else room


def roomiest(folders: Iterable[Path], keep_free: float) -> Path:
    """Of the first folder and the writable others, the one with the most room. Raises OSError."""
    first, *others = folders
    usable = [first, *(one for one in others if os.access(one, os.W_OK))]
    return max(usable, key=lambda folder: _room(folder, keep_free))


class ScratchFile:
    """A `Scratch`. Its space returns when the process ends, also by a power loss."""

    def __init__(self, folder: Path, size: int, keep_free: float) -> None:
        """`keep_free`: the percentage of its disk that is no `room`. Raises OSError."""
        self.place, self._keep_free = str(folder), keep_free
        with contextlib.ExitStack() as undo:
            self._file = undo.enter_context(tempfile.TemporaryFile(buffering=0, dir=folder))
            self._file.truncate(size)
            undo.pop_all()

    def pread(self, offset: int, length: int) -> bytes:
        """Exactly `length` bytes."""
        data = os.pread(self._file.fileno(), length, offset)
        if len(data) != length:
            raise OSError(errno.EIO, "a view's file ends early")
        return data

    def pwrite(self, offset: int, data: bytes | bytearray | memoryview) -> None:
        """All of `data`."""
        rest = memoryview(data)
        while rest:
            written = os.pwrite(self._file.fileno(), rest, offset)
            rest, offset = rest[written:], offset + written

    def punch(self, offset: int, length: int) -> None:
        """Make a hole."""
        if self.hole(offset, length) < length:
            punch_hole(self._file.fileno(), offset, length)

    def hole(self, offset: int, length: int) -> int:
        """How many bytes at the start of a range are a hole."""
        return seek(self._file.fileno(), offset, os.SEEK_DATA, offset + length) - offset

    def room(self) -> int:
        """Bytes that are free on its disk, above what must stay free."""
        return _room(self._file.fileno(), self._keep_free)

    def empty(self) -> None:
        """Give all of its space back."""
        self._file.truncate(0)

    def close(self) -> None:
        """May take seconds, as `empty` may."""
        self._file.close()
