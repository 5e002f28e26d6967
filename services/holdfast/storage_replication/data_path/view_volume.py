"""A view as a `Volume` for NBD: one request at a time, in a thread, yielding to the volume."""

import asyncio
import errno
from collections import deque
from collections.abc import Callable
from typing import Any, NamedTuple

from holdfast.clock import monotonic
from holdfast.storage_replication.blocks.threads import Workers
from holdfast.storage_replication.engine.view import View
from holdfast.storage_replication.interfaces import Done, Extent, ReadDone

MOST_QUEUED = 128 << 20
"""Bytes of waiting requests. A client may leave some behind, so its own limit does not do."""
LEAST_COST = 4096
REST = 4.0
"""While the volume is in use, the view rests so many times as long as it worked."""
BUSY_RATE = 32 << 20
"""Bytes a second meanwhile, at most: what a client does with the data loads the node, too."""
SHORTEST_REST, LONGEST_REST = 0.005, 0.25


class Job(NamedTuple):
    """A request that waits for the thread."""

    work: Callable[[], Any]
    cost: int
    done: ReadDone


class ViewVolume:
    """`uses` tells how often the volume itself has been read or changed."""

    def __init__(self, view: View, thread: Workers, uses: Callable[[], int]) -> None:
        self.size = view.size
        self.bytes_read = self.bytes_written = 0
        self._view, self._thread, self._uses = view, thread, uses
        self._jobs: deque[Job] = deque()
        self._queued = 0
        self._running = False
        self._seen = uses()
        self._owed = 0.0
        """Seconds of rest that are too short for a timer yet."""

    def read(self, offset: int, length: int, done: ReadDone) -> None:
        """As `Volume.read`."""
        self.bytes_read += length
        self._add(Job(lambda: self._view.read(offset, length), max(length, LEAST_COST), done))

    def write(self, offset: int, data: memoryview, fua: bool, done: Done) -> None:
        """As `Volume.write`, but nothing is durable."""
        kept = bytes(data)
        self.bytes_written += len(kept)
        self._change(lambda: self._view.write(offset, kept), max(len(kept), LEAST_COST), done)

    def zero(self, offset: int, length: int, punch: bool, fua: bool, done: Done) -> None:
        """As `Volume.zero`; always a hole."""
        self.bytes_written += length
        self._change(lambda: self._view.zero(offset, length), LEAST_COST, done)

    def flush(self, done: Done) -> None:
        """Nothing outlasts the process, so there is nothing to sync."""
        done(errno.EIO if self._view.broken else 0)

    def extents(self, offset: int, length: int) -> list[Extent]:
        """As `Volume.extents`."""
        return self._view.extents(offset, length)

    def _change(self, work: Callable[[], None], cost: int, done: Done) -> None:
        self._add(Job(work, cost, lambda error, _: done(error)))

    def _add(self, job: Job) -> None:
        if self._queued + job.cost > MOST_QUEUED:
            job.done(errno.ENOBUFS, b"")
            return
        self._queued += job.cost
        self._jobs.append(job)
        if not self._running:
            self._next()

    def _next(self) -> None:
        self._running = True
        while self._jobs and self._view.broken:
            self._reply(errno.EIO, b"")
        self._running = bool(self._jobs)
        if self._jobs:
            began = monotonic()
            self._thread.run(self._jobs[0].work, lambda data, error: self._end(began, data, error))

    def _end(self, began: float, data: Any, error: OSError | None) -> None:
        cost = self._jobs[0].cost
        self._reply(errno.EIO if error else 0, data or b"")
        seen, self._seen = self._seen, self._uses()
        if seen != self._seen:
            self._owed += max(REST * (monotonic() - began), cost / BUSY_RATE)
        if self._owed < SHORTEST_REST:
            self._next()
        else:
            asyncio.get_running_loop().call_later(min(self._owed, LONGEST_REST), self._next)
            self._owed = 0.0

    def _reply(self, error: int, data: bytes) -> None:
        job = self._jobs.popleft()
        self._queued -= job.cost
        job.done(error, data)
