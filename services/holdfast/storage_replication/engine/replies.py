"""When a primary replies to clients: never with anything that a failover could take back.

A write is answered when all counted members have applied it, a flush when they have made it durable
(V1), and a read when no write that it overlaps is still open (V4). Nothing is answered while a
counted member may lack something (V3), or after the end of the node's lease (V7).
"""

import errno
from collections import deque
from collections.abc import Callable
from functools import partial

from holdfast.storage_replication.disk.bitmap import Bitmap
from holdfast.storage_replication.disk.member import MemberDisk
from holdfast.storage_replication.engine.admission import UnappliedWrites
from holdfast.storage_replication.engine.counted_members import CountedMembers
from holdfast.storage_replication.engine.ports import TimeSlices
from holdfast.storage_replication.interfaces import Done, ReadDone

_SHIFT = 16
Write = tuple[int, int, int, Done | None, float]
"""Sequence number, offset, end, whom to tell, when it began."""
Recover = Callable[[int, int, ReadDone], None]
MAX_WAITING = 65536
"""More are answered with ENOBUFS."""


class UnacknowledgedWrites:
    """In the order of their sequence numbers."""

    def __init__(self) -> None:
        self._writes: deque[Write] = deque()
        self._latest: dict[int, int] = {}
        self.bytes = 0

    def __bool__(self) -> bool:
        return self.bytes > 0

    def add(self, seq: int, offset: int, length: int, done: Done | None, began: float) -> None:
        """One more."""
        end = offset + length
        self._writes.append((seq, offset, end, done, began))
        self.bytes += length
        for part in range(offset >> _SHIFT, ((end - 1) >> _SHIFT) + 1):
            self._latest[part] = seq

    def first(self) -> int:
        """The lowest sequence number. Not to be called if there is none."""
        return self._writes[0][0]

    def pop(self) -> Write:
        """The one with the lowest number."""
        write = self._writes.popleft()
        seq, offset, end, _, _ = write
        self.bytes -= end - offset
        for part in range(offset >> _SHIFT, ((end - 1) >> _SHIFT) + 1):
            if self._latest[part] == seq:
                del self._latest[part]
        return write

    def over(self, offset: int, length: int) -> int:
        """The latest of those that overlap a range; 0: none does."""
        end = offset + length
        parts = range(offset >> _SHIFT, ((end - 1) >> _SHIFT) + 1)
        if not self._latest or not any(part in self._latest for part in parts):
            return 0
        for seq, start, stop, _, _ in reversed(self._writes):
            if start < end and offset < stop:
                return seq
        return 0


class Reads:
    """`valid` tells whether the node's lease holds. `recover` reads what the own disk refuses."""

    def __init__(
        self,
        disk: MemberDisk,
        unapplied: UnappliedWrites,
        pending: UnacknowledgedWrites,
        valid: Callable[[], bool],
        recover: Recover,
    ) -> None:
        self._recover, self._ended = recover, 0
        self._disk, self._unapplied, self._pending, self._valid = disk, unapplied, pending, valid
        self._waiting: list[tuple[int, int, ReadDone]] = []
        self._suspects: list[Bitmap] = []

    def suspect(self, dirty: Bitmap) -> None:
        """Somebody who counts may lack what this dirty map says, until `trust`."""
        self._suspects.append(dirty)

    def trust(self) -> None:
        """Everybody who counts has been compared."""
        self._suspects.clear()

    def must_wait(self, offset: int, length: int) -> bool:
        """Whether a range may not be answered now."""
        if not self._valid() or self._pending.over(offset, length):
            return True
        if self._unapplied.over(offset, length):
            return True
        if not self._suspects:
            return False
        chunk = self._disk.geometry.chunk
        first = offset // chunk
        count = (offset + length - 1) // chunk + 1 - first
        return any(dirty.mask(first, count) for dirty in self._suspects)

    def read(self, offset: int, length: int, done: ReadDone) -> None:
        """Now, or when it may be."""
        if self._ended:
            done(self._ended, b"")
        elif not self.must_wait(offset, length):
            self._answer(offset, length, done)
        elif len(self._waiting) >= MAX_WAITING:
            done(errno.ENOBUFS, b"")
        else:
            self._waiting.append((offset, length, done))

    def read_in_parallel(
        self, offset: int, length: int, done: ReadDone, slices: TimeSlices
    ) -> None:
        """As `read`. What is not cached is read in the next turn, so that the disk gets all reads
        of this turn at once."""
        if self.must_wait(offset, length):
            self.read(offset, length, done)
            return
        try:
            data = self._disk.file.peek(offset, length)
        except OSError:
            self._recover(offset, length, partial(self._recovered, offset, length, done))
            return
        if data is None:
            slices.soon(partial(self.read, offset, length, done))
        else:
            done(0, data)

    def answer(self) -> bool:
        """Answer those that need not wait any more; whether there were any."""
        if not self._waiting:
            return False
        waiting, self._waiting = self._waiting, []
        moved = False
        for offset, length, done in waiting:
            if self.must_wait(offset, length):
                self._waiting.append((offset, length, done))
            else:
                self._answer(offset, length, done)
                moved = True
        return moved

    def end(self, error: int) -> None:
        """None is answered any more."""
        self._ended = error
        waiting, self._waiting = self._waiting, []
        for _, _, done in waiting:
            done(error, b"")

    def _answer(self, offset: int, length: int, done: ReadDone) -> None:
        try:
            data = self._disk.file.pread(offset, length)
        except OSError:
            self._recover(offset, length, partial(self._recovered, offset, length, done))
            return
        done(0, data)

    def _recovered(
        self,
        offset: int,
        length: int,
        done: ReadDone,
        error: int,
        data: bytes | bytearray | memoryview,
    ) -> None:
        if self._ended:
            done(self._ended, b"")
        elif error == errno.ESTALE or (not error and not self._valid()):
            self.read(offset, length, done)
        else:
            done(error, data)


class Replies:
    """Of one primary. Each step tells whether somebody was answered: then more may be possible."""

    def __init__(
        self,
        disk: MemberDisk,
        counted: CountedMembers,
        unapplied: UnappliedWrites,
        now: Callable[[], float],
        latency: Callable[[float, float], None],
        recover: Recover,
    ) -> None:
        """`latency` is told when a write or a flush began and ended, in seconds of `now`."""
        self._counted, self._now, self._latency = counted, now, latency
        self.valid_until = 0.0
        """End of the node's lease, in seconds of `now`: later, nothing is answered."""
        self.pending = UnacknowledgedWrites()
        self.flushes: deque[tuple[int, Done, float]] = deque()
        """The number of each, whom to tell, and when it began."""
        self.reads = Reads(disk, unapplied, self.pending, lambda: now() < self.valid_until, recover)

    def acknowledge(self) -> bool:
        """The writes that everybody who counts has applied."""
        pending = self.pending
        if not pending or self._counted.blocked:
            return False
        committed = self._counted.committed()
        moved = False
        while pending and pending.first() <= committed:
            # Asked each time: whoever is told may do anything, and the lease may end meanwhile.
            if self._counted.blocked or (now := self._now()) >= self.valid_until:
                break
            _, _, _, done, began = pending.pop()
            moved = True
            if done is not None:
                self._latency(began, now)
                done(0)
        return moved

    def answer_flushes(self) -> bool:
        """Those before which all is durable, here and at everybody who counts."""
        moved = False
        while (
            self.flushes
            and self.flushes[0][0] <= self._counted.flushed()
            and (now := self._now()) < self.valid_until
        ):
            _, done, began = self.flushes.popleft()
            self._latency(began, now)
            done(0)
            moved = True
        return moved

    def answer_reads(self) -> bool:
        """Those that need not wait any more."""
        if not self._counted.blocked:
            self.reads.trust()
        return self.reads.answer()

    def end(self, error: int) -> None:
        """Everybody who waits is told of it."""
        flushes, self.flushes = self.flushes, deque()
        while self.pending:
            done = self.pending.pop()[3]
            if done is not None:
                done(error)
        for _, flushed, _ in flushes:
            flushed(error)
        self.reads.end(error)
