"""Comparing a member that has everything with the primary, in the background.

The primary takes its own checksums when it asks. The link keeps the order, so the member takes its
own when it has applied exactly what the primary had applied then: any difference is a real one.
A range that is a hole on both is not read.
"""

from bisect import bisect
from collections import deque
from collections.abc import Callable, Iterator
from typing import NamedTuple

from holdfast.storage_replication.disk.superblock import Geometry
from holdfast.storage_replication.engine.digests import differing, digests
from holdfast.storage_replication.engine.disputed import MOST, fingerprints
from holdfast.storage_replication.engine.pace import Progress
from holdfast.storage_replication.interfaces import Extent

MAX_RANGES = 1024
MAX_HOLE = 64 << 20
"""Bytes in one question about a hole."""
_WINDOW = 4
_NARROWER = 8
"""Where the member has data in a hole of the primary, so many parts are asked about in turn."""

Read = Callable[[int, int], bytes | bytearray]
Extents = Callable[[int, int], list[Extent]]


class _Area(NamedTuple):
    """Still to be compared. `hole`: the longest hole to ask about; 0: compare checksums."""

    start: int
    end: int
    hole: int


class Verify:
    """Of one member."""

    def __init__(self, geometry: Geometry, size: int, seed: int) -> None:
        self._geometry, self._seed = geometry, seed
        self._left = deque([_Area(0, size, MAX_HOLE)])
        self._open: dict[int, tuple[bytes, int, int]] = {}
        """By offset: our checksums (none for a hole), of how many bytes, and the number of the last
        write then."""
        self.ranges: list[tuple[int, int]] = []
        """Where they differ: offset and length, sorted, at most MAX_RANGES."""
        self.unreadable: list[tuple[int, int]] = []
        """What could not be read here, and so was not compared: as `ranges`."""
        self.complete = True
        """There is no more of either."""
        self.disputed: list[bytes] = []
        """The fingerprints of the blocks that differ, until there are too many."""
        self.progress = Progress(size)
        self.budget = 0.0
        """Bytes that may be read. Holes cost none."""

    @property
    def done(self) -> bool:
        """All was compared."""
        return not self._left and not self._open

    def question(self, read: Read, extents: Extents, seq: int) -> tuple[int, int, bool] | None:
        """Offset and length of the next range to ask about, and whether it is a hole here; None if
        nothing may be asked now.

        `seq`: of the last write.
        """
        failures = 0  # a read that fails may take long, so a turn has only a few
        while self._left and len(self._open) + failures < _WINDOW:
            if self._left[0].hole:
                area = self._take(self._left[0].hole)
                parts = list(_parts(area, extents, self._geometry.chunk))
                if parts == [area]:
                    self._open[area.start] = b"", area.end - area.start, seq
                    return area.start, area.end - area.start, True
                self._left.extendleft(reversed(parts))
                continue
            if self.budget <= 0:
                break
            offset, end, _ = self._take(self._geometry.chunk)
            length = end - offset
            self.budget -= length
            try:
                mine = digests(read(offset, length), self._geometry.block, self._seed)
            except OSError:
                failures += 1
                self._note(self.unreadable, offset, length)
                self.progress.did(length)
            else:
                self._open[offset] = mine, length, seq
                return offset, length, False
        return None

    def answer(self, offset: int, seq: int, theirs: bytes) -> bool:
        """What the member said of its state at `seq`; False: it makes no sense.

        What nobody waits for any more is no fault of the member.
        """
        mine, length, asked = self._open.get(offset, (b"", 0, -1))
        if asked != seq:
            return True
        if not mine and len(theirs) == 1:
            del self._open[offset]
            chunk = self._geometry.chunk
            self._left.appendleft(
                _Area(offset, offset + length, length // _NARROWER // chunk * chunk)
            )
            return True
        if len(mine) != len(theirs):
            return False
        del self._open[offset]
        self.progress.did(length)
        if mine != theirs:
            if len(self.disputed) <= MOST:
                self.disputed += fingerprints(offset, mine, theirs, self._geometry.block).values()
            for at, size in differing(mine, theirs, self._geometry.block, length):
                self._note(self.ranges, offset + at, size)
        return True

    def _take(self, most: int) -> _Area:
        start, end, hole = self._left.popleft()
        if end - start > most:
            self._left.appendleft(_Area(start + most, end, hole))
        return _Area(start, min(end, start + most), hole)

    def _note(self, known: list[tuple[int, int]], start: int, length: int) -> None:
        """Insert a range, merged with those that it touches."""
        end = start + length
        first = last = bisect(known, (start, 0))
        if first > 0 and sum(known[first - 1]) == start:
            first -= 1
            start = known[first][0]
        if last < len(known) and known[last][0] == end:
            end = sum(known[last])
            last += 1
        if first == last and len(known) >= MAX_RANGES:
            self.complete = False
        else:
            known[first:last] = [(start, end - start)]


def _parts(area: _Area, extents: Extents, chunk: int) -> Iterator[_Area]:
    """The area as holes of whole chunks, and the data between them."""
    try:
        found = extents(area.start, area.end - area.start)
    except OSError:
        found = []
    done = at = area.start
    for length, hole, _ in found:
        first, at = -(-at // chunk) * chunk, min(area.end, at + length)
        last = at if at == area.end else at // chunk * chunk
        if hole and first < last:
            if done < first:
                yield _Area(done, first, 0)
            yield _Area(first, last, area.hole)
            done = last
    if done < area.end:
        yield _Area(done, area.end, 0)
