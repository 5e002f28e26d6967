"""Holds a replica's writes until what they depend on is durable.

The extents of a write must be active (V5). In a resync, the old content must also be in the undo
log (V6): from BEGIN, which makes durable the state to go back to, until SETTLED.
"""

import contextlib
from collections.abc import Callable, Iterable

from holdfast.storage_replication.disk.member import MemberDisk
from holdfast.storage_replication.disk.undo import UndoLog
from holdfast.storage_replication.engine.frames import Frame, Kind
from holdfast.storage_replication.engine.ports import Event, FallbackLost

_BATCH = 128
"""Chunks prepared at a time: half of a resync's window, so that the other half is applied."""


def prepared(disk: MemberDisk, frame: Frame) -> bool:
    """Whether the range of a write may change and, in a resync, its chunks are saved."""
    if not disk.ready(frame.offset, frame.length):
        return False
    last = frame.offset + frame.length - 1
    undo, chunk = disk.undo, disk.geometry.chunk
    return undo is None or all(
        index in undo.saved for index in range(frame.offset // chunk, last // chunk + 1)
    )


class WriteGate:
    """Prepares one batch of writes at a time, and calls `opened` after each."""

    def __init__(
        self, disk: MemberDisk, report: Callable[[Event], None], opened: Callable[[], None]
    ) -> None:
        self._disk, self._report, self._opened = disk, report, opened
        self.closed = False
        """All frames wait: the state to go back to is not durable yet."""
        self.preparing = False
        """A batch is under way. Frames before it may be taken meanwhile."""
        self.generation = 0
        """Rises with each primary that is accepted; what began in an earlier one is void."""

    def reset(self) -> None:
        """Another primary is accepted, or nobody is followed any more."""
        self.generation += 1
        self.closed = self.preparing = False

    def begin(self, in_place: bool) -> None:
        """A comparison begins; unless it is in place, behind an undo log."""
        disk = self._disk
        if in_place:
            # The record counts on us: a resync that was under way is complete.
            disk.change(resyncing=False, fallback=False)
            disk.drop_undo()
        elif not disk.superblock.resyncing:
            # What we may go back to must itself survive a power loss.
            self.closed = True
            generation = self.generation
            disk.file.sync(lambda error: self._consistent(generation, error))

    def _consistent(self, generation: int, error: int) -> None:
        disk = self._disk
        if error:
            disk.fail(error)
        elif generation == self.generation and not disk.failed:
            try:
                disk.begin_undo()
            except OSError as failed:
                disk.fail(failed.errno or 5)
                return
            self.closed = False
            self._opened()

    def settled(self, seq: int) -> None:
        """We have everything, and the record counts on us. Raises OSError."""
        self._disk.change(resyncing=False, fallback=False, intact=True, stale=False)
        self._disk.drop_undo()
        self._disk.activity.settle(seq)

    def prepare(self, queue: Iterable[tuple[Frame, bytes]]) -> None:
        """Begin a batch with the first waiting writes that are not prepared, if there are any."""
        if self.closed or self.preparing:
            return
        extents, chunks, sampled = _wanted(self._disk, queue)
        if not chunks:
            return
        self.preparing, generation = True, self.generation
        if sampled:
            self._disk.generation.withdraw(sampled, lambda: self._activated(generation, []))
        elif extents:
            self._disk.activity.activate(extents, lambda: self._activated(generation, chunks))
        else:
            self._activated(generation, chunks)

    def _activated(self, generation: int, chunks: list[int]) -> None:
        if generation != self.generation or self._disk.failed:
            return
        undo = self._disk.undo
        new = [c for c in chunks if undo is not None and c not in undo.saved]
        try:
            if undo is None or not new:
                self._open()
            elif not self._room_for(undo, len(new)) or (old := _contents(self._disk, new)) is None:
                self._lose_fallback()
                self._open()
            else:
                undo.save(old, lambda error: self._saved(generation, undo, error))
        except OSError as error:
            self._disk.fail(error.errno or 5)

    def _room_for(self, undo: UndoLog, chunks: int) -> bool:
        """Twice: the data may be a sparse file on the same disk, and comes first."""
        size = 2 * chunks * self._disk.geometry.chunk
        return undo.room_for(chunks) and self._disk.store.room() >= size

    def _saved(self, generation: int, undo: UndoLog, error: int) -> None:
        try:
            # Also in a later life: what this log has lost would be missing when going back.
            if error and undo is self._disk.undo:
                self._lose_fallback()
        except OSError as failed:
            self._disk.fail(failed.errno or 5)
            return
        if generation == self.generation:
            self._open()

    def _lose_fallback(self) -> None:
        self._disk.lose_fallback()
        self._report(FallbackLost())

    def _open(self) -> None:
        self.preparing = False
        self._opened()


def _wanted(
    disk: MemberDisk, queue: Iterable[tuple[Frame, bytes]]
) -> tuple[list[int], list[int], list[tuple[int, int]]]:
    """Extents that are not active, chunks, and ranges with samples, of all that waits, up to a
    bound: so one sync serves many."""
    sampled: list[tuple[int, int]] = []
    extents: dict[int, None] = {}
    chunks: dict[int, None] = {}
    geometry = disk.geometry
    for frame, _ in queue:
        if frame.kind not in (Kind.WRITE, Kind.ZERO) or prepared(disk, frame):
            continue
        if len(chunks) >= _BATCH:
            break
        last = frame.offset + frame.length - 1
        if disk.generation.guards(frame.offset, frame.length):
            sampled.append((frame.offset, frame.length))
        extents |= dict.fromkeys(geometry.extents_of(frame.offset, frame.length))
        chunks |= dict.fromkeys(range(frame.offset // geometry.chunk, last // geometry.chunk + 1))
    return [e for e in extents if e not in disk.activity.active], list(chunks), sampled


def _contents(disk: MemberDisk, chunks: list[int]) -> dict[int, bytes] | None:
    """What they hold now, empty for zeroes; None: one cannot be read, so there is nothing whole to
    go back to."""
    step, size = disk.geometry.chunk, disk.superblock.size
    zeroes, found = bytes(step), {}
    with contextlib.suppress(OSError):
        for chunk in chunks:
            offset, length = chunk * step, min(step, size - chunk * step)
            hole = disk.file.hole(offset, length) == length
            data = zeroes if hole else bytes(disk.file.pread(offset, length))
            found[chunk] = b"" if data == zeroes else data
        return found
    return None
