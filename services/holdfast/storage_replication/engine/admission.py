"""Writes that a primary has accepted and cannot apply yet, and the order in which they go on.

`HeldRequests` queues what arrives while admission is shut. `UnappliedWrites` indexes the ranges of
all waiting writes. `QueuedWrite` takes one write through both, and through the activation of its
extents.

The client of a waiting write may be gone, and its successor must not read what that write changes
afterwards. So reads of the range wait for it, as for a write that is applied and not acknowledged
(V4). Nor may it overwrite what the successor writes: a later write of the range is applied after
it.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from holdfast.storage_replication.engine.ports import TimeSlices
from holdfast.storage_replication.engine.stream import Stream
from holdfast.storage_replication.interfaces import Done

_SHIFT = 20
MIN_WRITE_COST = 4096
"""Bytes that one counts for, also without data: that bounds their number."""
MOST_FLUSHES = 4096
"""Some 2 MiB of them."""


class Entry(NamedTuple):
    """A waiting write: its range, and the bytes that it counts for."""

    offset: int
    end: int
    kept: int

    def parts(self) -> range:
        """Of the volume, each of a MiB."""
        return range(self.offset >> _SHIFT, ((self.end - 1) >> _SHIFT) + 1)


class UnappliedWrites:
    """The ranges of all waiting writes, of at most `limit` bytes in all."""

    def __init__(self, limit: int) -> None:
        self._limit, self._kept, self._last = limit, 0, 0
        self._entries: dict[int, Entry] = {}
        self._behind: dict[int, list[Callable[[], None]]] = {}
        self._parts: dict[int, dict[int, Entry]] = {}

    def enter(self, offset: int, length: int, kept: int) -> int:
        """One more, with `kept` bytes of data; its number, for `leave`. 0: there is no room."""
        kept = max(kept, MIN_WRITE_COST)
        if self._kept + kept > self._limit:
            return 0
        self._last = number = self._last + 1
        self._kept += kept
        self._entries[number] = entry = Entry(offset, offset + length, kept)
        for part in entry.parts():
            self._parts.setdefault(part, {})[number] = entry
        return number

    def behind(self, number: int, then: Callable[[], None]) -> bool:
        """Whether an earlier one overlaps it; once that has left, `then` is to be called."""
        entry = self._entries[number]
        # The earliest of all: many may wait for it, and then none of them for another.
        first = min((self._first(part, entry) for part in entry.parts()), default=number)
        if first == number:
            return False
        self._behind.setdefault(first, []).append(then)
        return True

    def _first(self, part: int, entry: Entry) -> int:
        """The oldest in a part that overlaps an entry there, which does so itself."""
        return next(
            number
            for number, one in self._parts[part].items()
            if one.offset < entry.end and entry.offset < one.end
        )

    def leave(self, number: int) -> list[Callable[[], None]]:
        """It is applied, or never will be. Who waited for that, in order."""
        entry = self._entries.pop(number)
        self._kept -= entry.kept
        for part in entry.parts():
            there = self._parts[part]
            del there[number]
            if not there:
                del self._parts[part]
        return self._behind.pop(number, [])

    def over(self, offset: int, length: int) -> bool:
        """Whether one of them overlaps a range."""
        if not self._parts:
            return False
        end = offset + length
        return any(
            entry.offset < end and offset < entry.end
            for part in range(offset >> _SHIFT, ((end - 1) >> _SHIFT) + 1)
            for entry in self._parts.get(part, {}).values()
        )


class HeldRequests:
    """Writes are bounded by `UnappliedWrites`, flushes here: a client may leave some behind."""

    def __init__(self) -> None:
        self._queue: deque[tuple[Callable[[], None], Done]] = deque()
        self._flushes = 0

    def __len__(self) -> int:
        return len(self._queue)

    def add(self, run: Callable[[], None], refused: Done) -> None:
        """`run` it later, or tell `refused` why not."""
        self._queue.append((run, refused))

    def add_flush(self, run: Callable[[], None], refused: Done) -> bool:
        """The same, of a flush; False: so many wait already that this one does not."""
        if self._flushes == MOST_FLUSHES:
            return False
        self._flushes += 1

        def flush() -> None:
            self._flushes -= 1
            run()

        self.add(flush, refused)
        return True

    def release(self) -> None:
        """The first."""
        self._queue.popleft()[0]()

    def end(self, error: int) -> None:
        """None is let in any more."""
        queue, self._queue, self._flushes = self._queue, deque(), 0
        for _, refused in queue:
            refused(error)


class ZeroWindow:
    """Limits the zeroing that the members have not answered yet to about `limit` bytes.

    A member with a view first saves what a trim discards, and later writes wait behind that.
    """

    def __init__(self, limit: int) -> None:
        self._limit, self._open = limit, 0
        self._waiting: deque[Callable[[], None]] = deque()

    def admits(self, again: Callable[[], None]) -> bool:
        """Return whether a piece may be sent now. If not, `again` is called after an answer."""
        if self._open < self._limit:
            return True
        self._waiting.append(again)
        return False

    def count(self, length: int, done: Done) -> Done:
        """Count a piece as open until the returned function is called in place of `done`."""
        self._open += length

        def answered(error: int) -> None:
            self._open -= length
            while self._waiting and self._open < self._limit:
                self._waiting.popleft()()
            done(error)

        return answered


def all_done(parts: int, done: Done) -> Done:
    """Tells `done` once when all parts have ended, with the first error."""
    left, first = parts, 0

    def part(error: int) -> None:
        nonlocal left, first
        left -= 1
        first = first or error
        if left == 0:
            done(first)

    return part


class DeferredWrite(NamedTuple):
    """A write or a zeroing that may have to wait. `apply` does a piece of it, from an offset on, of
    a length, begun then: it gives its sequence number. `piece`: no more at once; 0: all."""

    offset: int
    length: int
    fua: bool
    done: Done
    apply: Callable[[int, int, float], int]
    piece: int = 0


class Applied(NamedTuple):
    """A piece of one that was applied: to be answered. `seq` 0: the disk has failed."""

    offset: int
    length: int
    fua: bool
    done: Done
    began: float
    seq: int


class Admission(NamedTuple):
    """What waiting writes need of the primary. `ended`: the error of an ended role, or 0."""

    unapplied: UnappliedWrites
    held: HeldRequests
    zeroing: ZeroWindow
    stream: Stream
    slices: TimeSlices
    now: Callable[[], float]
    shut: Callable[[], bool]
    ended: Callable[[], int]
    applied: Callable[[Applied], None]


class QueuedWrite:
    """One waiting write, numbered by `UnappliedWrites`, applied in pieces, one a time slice."""

    def __init__(self, admission: Admission, late: DeferredWrite, number: int) -> None:
        self._admission, self._late, self._number = admission, late, number
        self._piece = late.piece or late.length
        self._at, self._end = late.offset, late.offset + late.length
        self._left = -(-late.length // self._piece)
        self._piece_done = all_done(self._left, late.done)

    def submit(self) -> None:
        """Go in, perhaps now."""
        if self._admission.held or self._admission.shut():
            self._admission.held.add(self._enter, self._refused)
        else:
            self._enter()

    def _enter(self) -> None:
        """Behind whatever overlaps it and came earlier, and when its extents are active."""
        admission, began = self._admission, self._admission.now()
        if error := admission.ended():
            self._refused(error)
        elif not admission.unapplied.behind(self._number, self._enter):
            self._ready(began)

    def _ready(self, began: float) -> None:
        admission, length = self._admission, self._length()
        if error := admission.ended():
            self._refused(error)
        elif admission.shut():
            # So many may have waited for their extents that the bounds are reached meanwhile.
            admission.held.add(self._enter, self._refused)
        elif not admission.stream.disk.ready(self._at, length):
            admission.stream.prepare(self._at, length, partial(self._ready, began))
        elif not self._late.piece:
            self._apply(length, began, self._piece_done)
        elif admission.zeroing.admits(self._enter) and admission.slices.spend(length, self._enter):
            self._apply(length, began, admission.zeroing.count(length, self._piece_done))

    def _apply(self, length: int, began: float, done: Done) -> None:
        late, offset = self._late, self._at
        self._at, self._left = offset + length, self._left - 1
        behind = [] if self._left else self._admission.unapplied.leave(self._number)
        seq = late.apply(offset, length, began)
        self._admission.applied(Applied(offset, length, late.fua, done, began, seq))
        if self._left:
            self._enter()
        for then in behind:
            then()

    def _refused(self, error: int) -> None:
        behind = self._admission.unapplied.leave(self._number)
        for _ in range(self._left):
            self._piece_done(error)
        for then in behind:
            then()

    def _length(self) -> int:
        """Of the next piece."""
        return min(self._piece, self._end - self._at)
