"""Disk calls that may block, run in threads beside the event loop.

A hung thread does not keep the process from ending. Callers that wait for an fdatasync share one,
and a failure is final.
"""

import asyncio
import contextlib
import errno
import logging
import os
import threading
from collections.abc import Callable
from queue import SimpleQueue
from typing import Any

from holdfast.storage_replication.blocks.ring import Ring
from holdfast.storage_replication.interfaces import Done

Work = Callable[[], Any]
Ended = Callable[[Any, OSError | None], None]
_NOT_CARRIED_OUT = (errno.ECANCELED, errno.EINTR, 512)
"""Results of io_uring that say nothing about the disk: no worker could be started, or a signal
came. 512 is the kernel's ERESTARTSYS."""
_log = logging.getLogger("holdfast.volume")


class Workers:
    """Up to `most` daemon threads, started when there is work. The caller bounds the queue.

    `ended` is called in the event loop, with the result or the OSError.
    """

    def __init__(self, name: str, most: int) -> None:
        """Within a running event loop."""
        self._loop = asyncio.get_running_loop()
        self._queue: SimpleQueue[tuple[Work, Ended] | None] = SimpleQueue()
        self._name, self._most = name, most
        self._started = 0
        self._unfinished = 0

    def run(self, work: Work, ended: Ended) -> None:
        """Queue `work`."""
        self._unfinished += 1
        if self._unfinished > self._started < self._most:
            self._started += 1
            threading.Thread(target=self._body, name=self._name, daemon=True).start()
        self._queue.put((work, ended))

    def close(self) -> None:
        """End the threads that hang in nothing."""
        for _ in range(self._started):
            self._queue.put(None)

    def _body(self) -> None:
        while (item := self._queue.get()) is not None:
            work, ended = item
            result, error = None, None
            try:
                result = work()
            except OSError as raised:
                error = raised
            with contextlib.suppress(RuntimeError):  # the loop may be gone when a hang ends
                self._loop.call_soon_threadsafe(self._end, ended, result, error)

    def _end(self, ended: Ended, result: Any, error: OSError | None) -> None:
        self._unfinished -= 1
        ended(result, error)


class Flusher:
    """Makes a file durable. At most one fdatasync runs, and at most one more is needed after it."""

    def __init__(self, fd: int, path: str) -> None:
        """Within a running event loop. `path` is for messages."""
        self._fd, self._path = fd, path
        self._workers = Workers("fdatasync", 1)
        self._ring: Ring | None = None
        self._waiting: list[Done] = []
        self._running: list[Done] = []
        self.failed = 0
        """The errno of the failure after which nothing can be trusted; 0: none."""
        self.rounds = 0
        """How often fdatasync was called."""

    def prefer_ring(self) -> None:
        """Use io_uring where it is allowed. `close` must then be called in the event loop."""
        try:
            self._ring = Ring(self._fd, self._ring_ended)
        except OSError as error:
            self._without_ring(error)

    def sync(self, done: Done) -> None:
        """Durable when done: what was written before this call."""
        if self.failed:
            done(self.failed)
            return
        # One that is running may have begun before the last write: it covers nobody new.
        self._waiting.append(done)
        if not self._running:
            self._start()

    def sync_now(self) -> None:
        """Waits for it, sizes included. Raises OSError; that, too, is for good."""
        try:
            os.fsync(self._fd)
        except OSError as error:
            self._fail(error)
            raise

    def close(self) -> None:
        """After the last `done`."""
        self._workers.close()
        self._close_ring()

    def _start(self) -> None:
        self._running, self._waiting = self._waiting, []
        self.rounds += 1
        if self._ring is not None:
            try:
                self._ring.start()
                return
            except OSError as error:
                self._without_ring(error)
        self._start_in_thread()

    def _start_in_thread(self) -> None:
        self._workers.run(lambda: os.fdatasync(self._fd), self._ended)

    def _ring_ended(self, number: int) -> None:
        if number in _NOT_CARRIED_OUT:
            self._start_in_thread()
        else:
            self._ended(None, OSError(number, os.strerror(number)) if number else None)

    def _without_ring(self, error: OSError) -> None:
        _log.info("%s: flushes use a thread, not io_uring: %s", self._path, error.strerror)
        self._close_ring()

    def _close_ring(self) -> None:
        ring, self._ring = self._ring, None
        if ring is not None:
            ring.close()

    def _ended(self, _: object, error: OSError | None) -> None:
        if error is not None:
            self._fail(error)
        finished, self._running = self._running, []
        if self._waiting and not self.failed:
            self._start()
        elif self._waiting:
            finished += self._waiting
            self._waiting = []
        for done in finished:
            done(self.failed)

    def _fail(self, error: OSError) -> None:
        # The kernel reports a page it could not write once, and then takes it for clean: a second
        # fdatasync would succeed and prove nothing.
        self.failed = error.errno or errno.EIO
        _log.critical(
            "%s: fdatasync failed (%s): what was written since the last flush may be lost; the "
            "volume answers nothing any more. Replace or repair the storage, then start again",
            self._path,
            error.strerror,
        )
