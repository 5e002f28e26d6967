"""Bounds what the copies' page caches hold of a volume's writes.

Clients may write gigabytes without a flush. The next flush would then take minutes on a slow disk,
and could not be told from one that hangs. So the primary flushes by itself at half of a limit, and
new writes wait above it. The limit follows the slowest copy that writes wait for.
"""

from collections import deque

FLUSH_SECONDS = 2.0
"""The limit is about what the slowest copy makes durable in this time."""
_RANGE = 8
"""The limit falls to no less than this part of its maximum."""
_MIN_WRITE_COST = 16 << 10
"""Bytes that a write counts for at least, since each may cost a disk a seek."""


class Unflushed:
    """The writes of one primary that are not durable yet. `most` is in bytes."""

    def __init__(self, most: int) -> None:
        self._least, self._most = most // _RANGE, most
        self.limit = self._least
        self.bytes = 0
        self._uncovered = 0
        """Written since the last flush began."""
        self._flushes: deque[tuple[int, int, int, float]] = deque()
        """Of each: its sequence number, its own bytes, all bytes ahead of it, and its start."""

    @property
    def due(self) -> bool:
        """Whether a flush is to begin."""
        return 2 * self._uncovered >= self.limit

    def wrote(self, size: int) -> None:
        """Count one write."""
        size = max(size, _MIN_WRITE_COST)
        self.bytes += size
        self._uncovered += size

    def flushing(self, seq: int, now: float) -> int:
        """The flush with this sequence number begins; the bytes since the one before."""
        size, self._uncovered = self._uncovered, 0
        if size:
            self._flushes.append((seq, size, self.bytes, now))
        return size

    def ends_with(self, seq: int) -> bool:
        """Whether an open flush ends once everything up to `seq` is durable."""
        return bool(self._flushes) and self._flushes[0][0] <= seq

    def flushed(self, seq: int, now: float) -> None:
        """Everything up to `seq` is durable on the copies that writes wait for."""
        while self._flushes and self._flushes[0][0] <= seq:
            _, size, ahead, began = self._flushes.popleft()
            self.bytes -= size
            took = now - began
            if took > FLUSH_SECONDS:
                self.limit = max(self._least, min(self.limit, int(ahead * FLUSH_SECONDS / took)))
            elif 2 * self.limit * took <= ahead * FLUSH_SECONDS:
                self.limit = min(self._most, 2 * self.limit)
