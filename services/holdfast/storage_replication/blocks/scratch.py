"""The files of a view: sparse, without a name, and never synced."""

import contextlib
import errno
import os
import tempfile
from collections.abc import Iterable
from pathlib import Path

from holdfast.local import disk_reserve
from holdfast.storage_replication.blocks.rawfile import punch_hole


def roomiest(folders: Iterable[Path]) -> Path:
    """The writable folder with the most free space; else the first. Raises OSError."""
    first, *others = folders
    return max([first, *(one for one in others if os.access(one, os.W_OK))], key=disk_reserve.room)


class ScratchFile:
    """A `Scratch`. Its space returns when the process ends, also by a power loss."""

    def __init__(self, folder: Path, size: int) -> None:
        """Raises OSError."""
        self.place = str(folder)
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
        try:
            return min(os.lseek(self._file.fileno(), offset, os.SEEK_DATA) - offset, length)
        except OSError as error:
            if error.errno == errno.ENXIO:  # no data from here on
                return length
            raise

    def room(self) -> int:
        """Bytes that are free on its disk, above the reserve."""
        return disk_reserve.room(self._file.fileno())

    def empty(self) -> None:
        """Give all of its space back."""
        self._file.truncate(0)

    def close(self) -> None:
        """May take seconds, as `empty` may."""
        self._file.close()
