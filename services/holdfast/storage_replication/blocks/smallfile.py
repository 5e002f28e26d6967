"""A member's small files beside the volume's data: a `Store` over a real folder."""

import contextlib
import errno
import itertools
import os
import threading
import weakref
from collections.abc import Callable
from pathlib import Path

from holdfast.local import disk_reserve
from holdfast.local.files import replace_durably, sync_folder
from holdfast.storage_replication.blocks.threads import Flusher
from holdfast.storage_replication.interfaces import BlockFile, Done, Extent

_LARGE = 64 << 20
"""Bytes; of all these files only an undo log has more."""


class SmallFile:
    """A `BlockFile` over an existing file. The data's lock keeps other processes off it.

    Closed when nobody has it any more: a log that was dropped may still be under way to the disk.
    """

    def __init__(self, path: Path) -> None:
        """Within a running event loop. Raises OSError."""
        self._path = path
        self._fd = os.open(path, os.O_RDWR | os.O_CLOEXEC)
        # What an earlier process could not make durable, the kernel may show as if it were.
        os.posix_fadvise(self._fd, 0, 0, os.POSIX_FADV_DONTNEED)
        self.size = os.fstat(self._fd).st_size
        self._flusher = Flusher(self._fd, str(path))
        weakref.finalize(self, _close, self._flusher, self._fd)

    def pread(self, offset: int, length: int) -> bytes:
        """Exactly `length` bytes."""
        self._require_sound()
        data = os.pread(self._fd, length, offset)
        if len(data) != length:
            raise OSError(errno.EIO, f"{self._path} ends before {offset + length}")
        return data

    def pwrite(self, offset: int, data: bytes | memoryview) -> None:
        """All of `data`."""
        self._require_sound()
        view = memoryview(data)
        while view:
            written = os.pwrite(self._fd, view, offset)
            view, offset = view[written:], offset + written

    def zero(self, offset: int, length: int, punch: bool) -> None:
        """By writing."""
        self.pwrite(offset, bytes(length))

    def extents(self, offset: int, length: int) -> list[Extent]:
        """All of it is data."""
        return [(length, False, False)]

    def sync(self, done: Done) -> None:
        """Durable when done; a failure is for good."""
        # The callback keeps the file open until then.
        self._flusher.sync(lambda error: self._synced(done, error))

    def _synced(self, done: Done, error: int) -> None:
        if self.size > _LARGE:
            # An undo log is hardly ever read, and would push the data out of the cache.
            os.posix_fadvise(self._fd, 0, 0, os.POSIX_FADV_DONTNEED)
        done(error)

    def _require_sound(self) -> None:
        if self._flusher.failed:
            raise OSError(errno.EIO, f"{self._path} failed to become durable before")


def _close(flusher: Flusher, fd: int) -> None:
    flusher.close()
    os.close(fd)


class FolderStore:
    """Every method raises OSError. `open_file` makes a `BlockFile` of an existing file."""

    def __init__(self, folder: Path, open_file: Callable[[Path], BlockFile]) -> None:
        self._folder = folder
        self._open_file = open_file
        # What this process has made durable is not synced again: clients wait for a promotion.
        self._lengths: dict[str, int] = {}
        self._removed: set[str] = set()

    def read(self, name: str) -> bytes | None:
        """The whole file; None: there is none."""
        try:
            return (self._folder / name).read_bytes()
        except FileNotFoundError:
            return None

    def replace(self, name: str, data: bytes) -> None:
        """Durable on return, whole or not at all."""
        self._removed.discard(name)
        replace_durably(self._folder / name, data)

    def open(self, name: str, size: int) -> BlockFile:
        """A file of at least `size` bytes, its name and length durable; new bytes are zero."""
        path = self._folder / name
        if self._lengths.get(name, -1) >= size:
            return self._open_file(path)
        self._removed.discard(name)
        # For this user alone, as the data is: an undo log holds as much of it.
        fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            if os.fstat(fd).st_size < size:
                os.ftruncate(fd, size)
            os.fsync(fd)
        finally:
            os.close(fd)
        sync_folder(self._folder)
        self._lengths[name] = size
        return self._open_file(path)

    def remove(self, name: str) -> None:
        """Gone for good on return, also if it was not there."""
        if name not in self._removed:
            self._lengths.pop(name, None)
            self._remove(self._folder / name)
            self._removed.add(name)

    def set_aside(self, name: str, prefix: str) -> None:
        """Rename a file to `prefix` and a number that is not taken; durable on return."""
        numbered = (self._folder / f"{prefix}{number}" for number in itertools.count(1))
        self._lengths.pop(name, None)
        (self._folder / name).rename(next(one for one in numbered if not os.path.lexists(one)))
        sync_folder(self._folder)

    def _remove(self, path: Path) -> None:
        try:
            fd = os.open(path, os.O_WRONLY | os.O_CLOEXEC)
        except FileNotFoundError:
            sync_folder(self._folder)
            return
        try:
            path.unlink()
            sync_folder(self._folder)
        except OSError:
            os.close(fd)
            raise
        # Freeing an undo log of many gigabytes takes seconds, in which the event loop must go on.
        if os.fstat(fd).st_blocks * 512 > _LARGE:
            threading.Thread(target=_free, args=(fd,), name="removing", daemon=True).start()
        else:
            _free(fd)

    def room(self) -> int:
        """Bytes that may still be written here without using the disk's reserve."""
        return disk_reserve.room(self._folder)


def _free(fd: int) -> None:
    with contextlib.suppress(OSError):
        os.ftruncate(fd, 0)
    os.close(fd)
