"""Bringing one member up to the primary, piece by piece.

A chunk is *ahead* while it is marked in the member's dirty map and the cursor has not passed it.
Writes that touch only chunks ahead are not sent: the resync carries them. From the moment at which
the cursor passes a chunk, all writes to it are sent. The link keeps their order, so whatever the
checksums missed arrives behind them. Where the primary has a hole, the member is only asked whether
it has one too.

A chunk that cannot be read here is set aside: marked still, written to as any other that was asked
for, and asked for again after a while. Until it can be compared, the resync does not end.
"""

import os
from collections import deque
from typing import NamedTuple

from holdfast.storage_replication.disk.bitmap import Bitmap
from holdfast.storage_replication.disk.superblock import Geometry
from holdfast.storage_replication.engine.digests import SIZE, differing, digests
from holdfast.storage_replication.engine.disputed import spared
from holdfast.storage_replication.engine.frames import MAX_LENGTH
from holdfast.storage_replication.engine.pace import Progress
from holdfast.storage_replication.interfaces import DataFile
from holdfast.timing import backoff

MAX_ASIDE = 256
"""Chunks: a disk of which more cannot be read is not worth the reading."""
_FIRST_PAUSE, _LONGEST_PAUSE = 1.0, 60.0
"""Seconds until what was set aside is asked for again."""


class Piece(NamedTuple):
    """A range of whole chunks, but for the volume's end. `hole`: it is, or may be, a hole."""

    offset: int
    length: int
    hole: bool


class Resync:
    """Of one member; ends with it, or with its link. `seed` is for `digests`."""

    def __init__(
        self, dirty: Bitmap, file: DataFile, geometry: Geometry, size: int, seed: int
    ) -> None:
        self._dirty, self._file, self._geometry, self.size = dirty, file, geometry, size
        self._seed = seed
        self.disputed: frozenset[bytes] = frozenset()
        """The fingerprints of the blocks that are left as they are."""
        self._cursor = 0
        self._todo: deque[Piece] = deque()
        """Behind the cursor, and not asked for yet."""
        self._open: dict[int, Piece] = {}
        """Asked for and not told yet, by offset."""
        self._load = 0
        """The sum of their `_cost`."""
        self.piece = geometry.chunk
        """Bytes asked for at a time, at most; whole chunks."""
        self._step = geometry.chunk
        """The same for the next piece: small after a hole, where more holes are likely."""
        self._aside: dict[int, int] = {}
        """Chunk: the errno with which it could not be read."""
        self._again: list[int] = []
        """Set aside, and to be asked for now."""
        self._pause, self._retry_at = _FIRST_PAUSE, 0.0
        self._checkpoint: tuple[int, int, frozenset[int]] | None = None
        self._since_checkpoint = 0
        self._cleared = 0
        """Below this chunk, only those that were set aside are still marked."""
        self.progress = Progress(dirty.total() * geometry.chunk)
        self.sent = 0
        """Bytes of data, for which checksums differed."""
        self.fresh = 0
        """Bytes that were compared since the pace was looked at."""
        self.budget = 0.0
        """Bytes that may be compared before the next tick."""

    def skips(self, first: int, last: int) -> bool:
        """Whether a write to these chunks need not be sent."""
        count = last - first + 1
        return first >= self._cursor and self._dirty.run(first, count) == count

    @property
    def exhausted(self) -> bool:
        """Everything was compared, and what differed was sent."""
        left = self._open or self._todo or self._aside or self._again
        return not left and self._dirty.next(self._cursor) is None

    @property
    def unreadable(self) -> str:
        """What is set aside, for people; empty: nothing is."""
        if not self._aside:
            return ""
        chunk, error = next(iter(self._aside.items()))
        offset, length, _ = self._chunks(chunk, 1)
        more = f" and {len(self._aside) - 1} more such places" if len(self._aside) > 1 else ""
        return f"its primary cannot read bytes {offset}+{length}{more}: {os.strerror(error)}"

    def tick(self, now: float) -> None:
        """About once a second."""
        if not self._aside or self._again:
            return
        if not self._retry_at:
            self._retry_at = now + self._pause
            self._pause = backoff(self._pause, _LONGEST_PAUSE)
        elif now >= self._retry_at:
            self._again, self._retry_at = list(self._aside), 0.0

    @property
    def waiting(self) -> bool:
        """Whether the member was asked for something that it has not told yet."""
        return bool(self._open)

    def next(self, window: int, unlimited: bool) -> Piece | None:
        """The next piece to ask the member about, if one may be asked now.

        `window`: about how many chunks it may be asked at a time.
        """
        if self._load >= window * self._geometry.chunk or (self.budget <= 0 and not unlimited):
            return None
        if not self._todo and not self._move_cursor():
            return None
        whole = self._todo.popleft()
        piece = self._first_of(whole)
        if rest := whole.length - piece.length:
            self._todo.appendleft(Piece(piece.offset + piece.length, rest, True))
        self._open[piece.offset] = piece
        self._load += self._cost(piece)
        self.budget -= self._cost(piece)
        return piece

    def _move_cursor(self) -> bool:
        if self._again:
            chunk = self._again.pop(0)
            del self._aside[chunk]
            self._todo.append(self._chunks(chunk, 1))
            return True
        found = self._dirty.next(self._cursor)
        if found is None or len(self._aside) >= MAX_ASIDE:
            return False
        count = self._dirty.run(found, MAX_LENGTH // self._geometry.chunk)
        self._cursor = found + count
        self._todo.append(self._chunks(found, count))
        return True

    def _first_of(self, whole: Piece) -> Piece:
        offset, chunk = whole.offset, self._geometry.chunk
        if whole.hole and (hole := self._hole(whole)):
            self._step = chunk
            return Piece(offset, hole, True)
        length = min(self._step if whole.hole else self.piece, self.piece, whole.length)
        self._step = min(2 * self._step, self.piece)
        self._file.prefetch(offset, length)
        return Piece(offset, length, False)

    def _hole(self, whole: Piece) -> int:
        try:
            return self._whole_chunks(whole, self._file.hole(whole.offset, whole.length))
        except OSError:
            return 0

    def _whole_chunks(self, piece: Piece, length: int) -> int:
        chunk = self._geometry.chunk
        return piece.length if length >= piece.length else length // chunk * chunk

    def _cost(self, piece: Piece) -> int:
        return self._geometry.chunk if piece.hole else piece.length

    def answer_hole(self, offset: int, hole: int) -> bool:
        """The member has a hole of so many bytes at the start of a piece; the rest is compared by
        checksums. False: that was not asked."""
        piece = self._open.get(offset)
        if piece is None or not piece.hole:
            return False
        same = self._whole_chunks(piece, hole)
        if same < piece.length:
            self._todo.append(Piece(offset + same, piece.length - same, False))
        self._answered(piece, same)
        return True

    def answer(self, offset: int, theirs: bytes) -> list[tuple[int, memoryview]] | None:
        """What to send for a piece that the member has told of; None: that was not asked. A chunk
        that cannot be read is set aside."""
        piece, block = self._open.get(offset), self._geometry.block
        if piece is None or piece.hole or len(theirs) != SIZE * -(-piece.length // block):
            return None
        found: list[tuple[int, memoryview]] = []
        parts = self._read(offset, piece.length)
        for start, data in parts:
            mine, first = digests(data, block, self._seed), (start - offset) // block * SIZE
            other = spared(self.disputed, start, mine, theirs[first : first + len(mine)], block)
            for at, size in differing(mine, other, block, len(data)):
                found.append((start + at, data[at : at + size]))
        self._answered(piece, sum(len(data) for _, data in parts))
        return found

    def _read(self, offset: int, length: int) -> list[tuple[int, memoryview]]:
        chunk = self._geometry.chunk
        try:
            return [(offset, memoryview(self._file.pread(offset, length)))]
        except OSError as error:
            if length <= chunk:
                self._aside[offset // chunk] = error.errno or 5
                return []
        end = offset + length
        return [
            part
            for at in range(offset, end, chunk)
            for part in self._read(at, min(chunk, end - at))
        ]

    def _answered(self, piece: Piece, compared: int) -> None:
        del self._open[piece.offset]
        cost = self._cost(piece)
        self._load -= cost
        self._since_checkpoint += cost
        self.fresh += cost
        self.progress.did(compared)

    def checkpoint_due(self, every: int) -> bool:
        """Whether enough was done to make it durable, so that it need not be done again."""
        done = self._since_checkpoint >= every * self._geometry.chunk
        return self._checkpoint is None and done

    def checkpoint(self, seq: int) -> None:
        """A flush numbered `seq` was sent to the member."""
        # What was set aside by then is not done, wherever the cursor is.
        kept = frozenset(self._aside)
        asked = [*self._open, *(piece.offset for piece in self._todo)]
        first = min(asked, default=self._cursor * self._geometry.chunk) // self._geometry.chunk
        self._checkpoint = seq, first, kept
        self._since_checkpoint = 0

    def flushed(self, seq: int) -> None:
        """The member has made durable everything up to `seq`."""
        if self._checkpoint is None or seq < self._checkpoint[0]:
            return
        _, end, kept = self._checkpoint
        most = MAX_LENGTH // self._geometry.chunk
        chunk = self._dirty.next(self._cleared)
        while chunk is not None and chunk < end:
            after = min(chunk + most, end)
            self._dirty.clear_range(chunk, after - 1)
            chunk = self._dirty.next(after)
        for chunk in kept:
            self._dirty.set(chunk)
        self._cleared = min([end, *kept])
        self._checkpoint = None

    def _chunks(self, first: int, count: int) -> Piece:
        start = first * self._geometry.chunk
        return Piece(start, min(count * self._geometry.chunk, self.size - start), True)
