"""Views: a copy's content at one moment, kept by saving each chunk before it first changes (V8).

Nothing here is durable, and no error of a view reaches the volume: the view breaks instead.
"""

import errno
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Protocol

from holdfast.storage_replication.disk.member import MemberDisk
from holdfast.storage_replication.interfaces import DataFile, Done, Extent

LEAST_ROOM = 64 << 20
CHECK_ROOM_EVERY = 4 << 20
"""Bytes that a view may store between two looks at the free space."""
MOST_PROBES = 256
"""For one block status, which runs in the event loop."""
STRIDE = 16
"""Within data, the next probe lies a sixteenth of the run ahead, so that a GiB takes few."""


class Scratch(Protocol):
    """A sparse file of the volume's size that is never synced. Every method raises OSError."""

    @property
    def place(self) -> str:
        """Its folder, for messages."""
        ...

    def pread(self, offset: int, length: int) -> bytes:
        """Exactly `length` bytes."""
        ...

    def pwrite(self, offset: int, data: bytes | bytearray | memoryview) -> None:
        """All of `data`."""
        ...

    def punch(self, offset: int, length: int) -> None:
        """Make a hole."""
        ...

    def hole(self, offset: int, length: int) -> int:
        """How many bytes at the start of a range are a hole."""
        ...

    def room(self) -> int:
        """Bytes that are free on its disk, above what must stay free."""
        ...

    def empty(self) -> None:
        """Give all of its space back."""
        ...


class Layer:
    """Chunks that replace those of the volume. One thread adds them, and any may read."""

    def __init__(self, file: Scratch, chunks: int) -> None:
        self.file = file
        self.stored = 0
        """Bytes; those that became a hole again still count."""
        self._bits = bytearray(-(-chunks // 8))

    def __contains__(self, chunk: int) -> bool:
        return bool(self._bits[chunk >> 3] >> (chunk & 7) & 1)

    def add(self, first: int, stop: int) -> None:
        """The file has the content of these chunks."""
        while first < stop:
            whole = 0 if first & 7 else (stop - first) >> 3
            if whole:
                self._bits[first >> 3 : (first >> 3) + whole] = b"\xff" * whole
            else:
                self._bits[first >> 3] |= 1 << (first & 7)
            first += 8 * whole or 1


class View:
    """The volume at the cut, below the chunks saved since, below what the view's clients wrote.

    `save` and `extents` run in the event loop. `read`, `write` and `zero` wait for disks, and run
    in one thread beside it. They need no lock: the loop changes only `_saved`, and the thread only
    `_written`. These three and `extents` raise OSError, and then the view is broken.
    """

    def __init__(self, data: DataFile, size: int, chunk: int, saved: Scratch, written: Scratch):
        self.size = size
        self.broken = ""
        """Why the view has no content any more, and the cure."""
        self._data, self._chunk = data, chunk
        self._saved, self._written = (Layer(one, -(-size // chunk)) for one in (saved, written))
        self._checked = 0

    @property
    def stored(self) -> int:
        """Bytes on the disk."""
        return self._saved.stored + self._written.stored

    def fail(self, reason: str) -> None:
        """Break the view. The first reason stands."""
        self.broken = self.broken or reason

    def empty(self) -> None:
        """Give back the space of a broken view, which may take seconds. Raises OSError."""
        self._saved.file.empty()
        self._written.file.empty()

    def check_room(self) -> None:
        """Break the view if it takes more than it leaves free: the volume may need that space."""
        self._checked = self.stored
        file = self._saved.file
        try:
            if (room := file.room()) < max(self._checked, LEAST_ROOM):
                self.fail(
                    f"too little space in {file.place}: the view took {self._checked >> 20} MiB "
                    f"for changed data, and {room >> 20} MiB were left above the disk's reserve. "
                    "Free space there, or try again when less is written or trimmed"
                )
        except OSError as error:
            self._failed(error)

    def save(self, offset: int, length: int) -> bool:
        """A range of the volume is about to change. Returns whether anything was read for that."""
        chunk, end = offset // self._chunk, min(offset + length, self.size)
        copied = False
        try:
            while chunk * self._chunk < end and not self.broken:
                if chunk in self._saved:
                    chunk += 1
                    continue
                start = chunk * self._chunk
                stop = min(end + -end % self._chunk, self.size)
                if holes := self._data.hole(start, stop - start) // self._chunk:
                    self._saved.add(chunk, chunk + holes)
                else:
                    if not copied and stop - start > self._chunk:
                        self._data.prefetch(start, stop - start)
                    copied = True
                    self._store(self._saved, chunk, self._data.pread(start, self._length(chunk)))
        except Exception as error:  # whatever it is, the volume's write goes on
            self._failed(error)
        return copied

    def read(self, offset: int, length: int) -> bytearray:
        """The view's content."""
        with self._guarded():
            # The volume first: a chunk that changes meanwhile has been saved before.
            found = bytearray(self._data.pread(offset, length))
            for chunk, start, count in self._parts(offset, length):
                if layer := self._layer(chunk):
                    found[start - offset : start - offset + count] = layer.file.pread(start, count)
            return found

    def write(self, offset: int, data: bytes) -> None:
        """Change the view alone."""
        with self._guarded():
            for chunk, start, count in self._parts(offset, len(data)):
                part = data[start - offset : start - offset + count]
                if chunk in self._written:
                    self._overwrite(start, part)
                    continue
                first, length = chunk * self._chunk, self._length(chunk)
                whole = bytearray(count) if count == length else self.read(first, length)
                whole[start - first : start - first + count] = part
                self._store(self._written, chunk, whole)

    def zero(self, offset: int, length: int) -> None:
        """Make a hole in the view alone."""
        end = offset + length
        first = min(offset + -offset % self._chunk, end)
        last = max(end - end % self._chunk, first)
        self.write(offset, bytes(first - offset))
        self.write(last, bytes(end - last))
        with self._guarded():
            if first < last:
                self._written.file.punch(first, last - first)
                self._written.add(first // self._chunk, last // self._chunk)

    def extents(self, offset: int, length: int) -> list[Extent]:
        """As `Volume.extents`. A hole within or just after data may be told as data."""
        found: list[Extent] = []
        end = offset + length
        with self._guarded():
            for _ in range(MOST_PROBES):
                hole = self._hole(offset, end - offset)
                run = found[-1][0] if found and not found[-1][1] else 0
                step = max(1, run // STRIDE // self._chunk) * self._chunk
                count = hole or min(step - offset % self._chunk, end - offset)
                offset += count
                if found and found[-1][1] == bool(hole):
                    count += found.pop()[0]
                found.append((count, bool(hole), bool(hole)))
                if offset == end:
                    break
        return found

    def _hole(self, offset: int, length: int) -> int:
        """Only data is sought: the search for a hole may walk through a whole large file."""
        files = (self._data, self._saved.file, self._written.file)
        if everywhere := min(file.hole(offset, length) for file in files):
            return everywhere
        layer = self._layer(offset // self._chunk)
        rest = min(self._chunk - offset % self._chunk, length)
        return (layer.file if layer else self._data).hole(offset, rest)

    def _layer(self, chunk: int) -> Layer | None:
        if chunk in self._written:
            return self._written
        return self._saved if chunk in self._saved else None

    def _length(self, chunk: int) -> int:
        return min(self._chunk, self.size - chunk * self._chunk)

    def _parts(self, offset: int, length: int) -> Iterator[tuple[int, int, int]]:
        """Chunk, offset and length of each part of a range."""
        end = offset + length
        while offset < end:
            count = min(self._chunk - offset % self._chunk, end - offset)
            yield offset // self._chunk, offset, count
            offset += count

    def _store(self, layer: Layer, chunk: int, content: bytes | bytearray) -> None:
        if content != bytes(len(content)):
            layer.file.pwrite(chunk * self._chunk, content)
            self._grown(layer, len(content))
        layer.add(chunk, chunk + 1)

    def _overwrite(self, offset: int, data: bytes) -> None:
        new = self._written.file.hole(offset, len(data))
        self._written.file.pwrite(offset, data)
        self._grown(self._written, new)

    def _grown(self, layer: Layer, count: int) -> None:
        layer.stored += count
        if self.stored - self._checked >= CHECK_ROOM_EVERY:
            self.check_room()

    @contextmanager
    def _guarded(self) -> Iterator[None]:
        """Also afterwards: once the view is broken, the volume changes without being saved."""
        self._require_whole()
        try:
            yield
        except Exception as error:
            self._failed(error)
        self._require_whole()

    def _require_whole(self) -> None:
        if self.broken:
            raise OSError(errno.EIO, self.broken)

    def _failed(self, error: Exception) -> None:
        why = error.strerror if isinstance(error, OSError) and error.strerror else repr(error)
        self.fail(
            f"the copy cannot be read, or {self._saved.file.place} cannot be written: {why}. "
            "Check these disks, or use another node"
        )


class ViewedFile:
    """Takes the place of a disk's data file while the disk has views, and only then.

    `copied` is called after a change that had to wait for a chunk to be saved.
    """

    def __init__(self, disk: MemberDisk, copied: Callable[[], None]) -> None:
        self.data = disk.file
        self.uses = 0
        """How often the volume has been read or changed."""
        self._disk, self._copied = disk, copied
        self._views: list[View] = []

    def cut(self, view: View) -> None:
        """The view has the content of this moment."""
        self._views.append(view)
        self._disk.file = self

    def remove(self, view: View) -> None:
        """The view has ended."""
        view.fail("the view is closed")
        if view in self._views:
            self._views.remove(view)
        if not self._views:
            self._disk.file = self.data

    @property
    def size(self) -> int:
        """As `DataFile.size`."""
        return self.data.size

    def pwrite(self, offset: int, data: bytes | memoryview) -> None:
        """As `DataFile.pwrite`."""
        self._change(offset, len(data), lambda: self.data.pwrite(offset, data))

    def zero(self, offset: int, length: int, punch: bool) -> None:
        """As `DataFile.zero`."""
        self._change(offset, length, lambda: self.data.zero(offset, length, punch))

    def clear(self, offset: int, length: int, done: Done) -> None:
        """As `DataFile.clear`. It is for a new area, which no view has unless the copy shrank."""
        for view in self._views:
            if offset < view.size:
                view.fail("the volume has become smaller, and grows again. Try again")
        self.data.clear(offset, length, done)

    def pread(self, offset: int, length: int) -> bytes | bytearray:
        """As `DataFile.pread`."""
        self.uses += 1
        return self.data.pread(offset, length)

    def peek(self, offset: int, length: int) -> bytes | bytearray | None:
        """As `DataFile.peek`."""
        self.uses += 1
        return self.data.peek(offset, length)

    def read_disk(self, offset: int, length: int) -> bytes | bytearray:
        """As `DataFile.read_disk`."""
        return self.data.read_disk(offset, length)

    def extents(self, offset: int, length: int) -> list[Extent]:
        """As `DataFile.extents`."""
        return self.data.extents(offset, length)

    def hole(self, offset: int, length: int) -> int:
        """As `DataFile.hole`."""
        return self.data.hole(offset, length)

    def prefetch(self, offset: int, length: int) -> None:
        """As `DataFile.prefetch`."""
        self.data.prefetch(offset, length)

    def sync(self, done: Done) -> None:
        """As `DataFile.sync`."""
        self.data.sync(done)

    def _change(self, offset: int, length: int, change: Callable[[], None]) -> None:
        self.uses += 1
        for view in self._views:
            if view.save(offset, length):
                self._copied()
        try:
            change()
        except OSError as error:
            if error.errno not in (errno.ENOSPC, errno.EDQUOT):
                raise
            for view in self._views:
                view.fail("the disk is full, and the volume needed the view's space. Free space")
                with suppress(OSError):
                    view.empty()
            change()
