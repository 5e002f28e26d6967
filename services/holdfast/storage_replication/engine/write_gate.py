"""Holds a replica's writes until what they depend on is durable.

The extents of a write must be active (V5). In a resync, the old content must also be in the undo
log (V6): from BEGIN, which makes durable the state to go back to, until SETTLED. A copy that may
hold the only version of some data ends the resync rather than go on without that log (V10).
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
        self,
        disk: MemberDisk,
        report: Callable[[Event], None],
        opened: Callable[[], None],
        refuse: Callable[[str], None],
    ) -> None:
        self._disk, self._report, self._opened, self._refuse = disk, report, opened, refuse
        self._needed = 0
        """Bytes of room for the last batch."""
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
        disk, own = self._disk, self._disk.superblock
        if in_place:
            # The record counts on us: a resync that was under way is complete.
            disk.end_resync()
        elif own.fresh and not own.keeping:
            disk.change(resyncing=True)
        elif not own.resyncing or (own.keeping and disk.undo is None):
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
        self._disk.end_resync(intact=True, stale=False)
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
        # Twice: the data may be a sparse file on the same disk, and comes first.
        self._needed = 2 * len(new) * self._disk.geometry.chunk
        try:
            if undo is None or not new:
                self._open()
            elif reason := self.refusal():
                self._refuse(reason)
            elif not self._room_for(undo, len(new)) or (old := _contents(self._disk, new)) is None:
                self._lose_fallback()
                self._open()
            else:
                undo.save(old, lambda error: self._saved(generation, undo, error))
        except OSError as error:
            self._disk.fail(error.errno or 5)

    def refusal(self) -> str:
        """Why the resync must wait for a person; else empty. Raises OSError."""
        own = self._disk.superblock
        if not own.keeping or self._disk.store.room() >= self._needed:
            return ""
        return (
            f"{own.member} has no room to keep data that only its copy has: free space in its "
            "state folder, or give that data up with `holdfast volume members remove`, then `add`"
        )

    def _room_for(self, undo: UndoLog, chunks: int) -> bool:
        return undo.room_for(chunks) and self._disk.store.room() >= self._needed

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
        if self._disk.superblock.keeping:
            self._refuse("it cannot write its undo log: check the disk of its state folder")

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
            data = zeroes if hole else _read(disk, offset, length)
            found[chunk] = b"" if data == zeroes else data
        return found
    return None


def _read(disk: MemberDisk, offset: int, length: int) -> bytes:
    """For a log that is kept, a bad sector costs the fallback, but not the blocks beside it."""
    try:
        return bytes(disk.file.pread(offset, length))
    except OSError:
        if not disk.superblock.keeping:
            raise
    block, end = disk.geometry.block, offset + length
    if length > block:
        return b"".join(_read(disk, at, min(block, end - at)) for at in range(offset, end, block))
    disk.change(fallback=False)
    return bytes(length)
