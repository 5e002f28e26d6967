"""Blocking calls, each in a thread of its own, so that a call that hangs delays no other.

asyncio has one small pool for `to_thread`, aiofiles and name look-ups. A silent name server or a
dead disk fills that pool, and then the journal and the votes wait too. Services run on `Loop`,
which has no pool. All threads are daemons: a thread that hangs does not keep a process alive.
"""

import _thread
import asyncio
import contextvars
import functools
import socket
from collections import defaultdict
from collections.abc import Callable, Hashable
from concurrent.futures import Executor, Future
from typing import Any, cast

from holdfast import clock

MAX_THREADS = 16
"""For one function, or for the look-ups of one name. Further calls of the same wait."""
FINISH_WITHIN = 2.0
"""Seconds for which the end of a service waits for calls in progress, such as a write."""


def in_thread[T](call: Callable[[], T]) -> Future[T]:
    """Start `call` in a new thread. The future cannot be cancelled. The caller bounds how many."""
    future: Future[T] = Future()
    future.set_running_or_notify_cancel()

    def run() -> None:
        try:
            future.set_result(call())
        except BaseException as error:
            future.set_exception(error)

    try:
        # Thread.start waits until the thread runs, which stalls the event loop of a busy host.
        _thread.start_new_thread(run, ())
    except RuntimeError as error:
        future.set_exception(BlockingIOError(f"no thread can be started: {error}"))
    return future


class SharedCall[T]:
    """A repeated question that uses one thread at most: while a call hangs, callers share it."""

    def __init__(self, call: Callable[[], T]) -> None:
        self._call = call
        self._pending: Future[T] | None = None
        self._began = 0.0

    async def __call__(self, deadline: float) -> T:
        """The call's result or exception; TimeoutError once it has run for `deadline` seconds."""
        if self._pending is None:
            self._pending, self._began = in_thread(self._call), clock.monotonic()
        pending, left = self._pending, self._began + deadline - clock.monotonic()
        try:
            if pending.done():
                return pending.result()
            if left <= 0:
                raise TimeoutError
            async with asyncio.timeout(left):
                return await asyncio.wrap_future(pending)
        finally:
            if pending.done() and pending is self._pending:
                self._pending = None


class Loop(asyncio.SelectorEventLoop):
    """An event loop whose blocking calls wait only for calls of the same function or name."""

    def __init__(self) -> None:
        super().__init__()
        self._slots = defaultdict[Hashable, asyncio.Semaphore](
            lambda: asyncio.Semaphore(MAX_THREADS)
        )
        self._unfinished: set[asyncio.Future[Any]] = set()

    def run_in_executor[*Arguments, T](
        self, executor: Executor | None, func: Callable[[*Arguments], T], *args: *Arguments
    ) -> asyncio.Future[T]:
        """Without an executor, in a thread of its own."""
        if executor is not None:
            return super().run_in_executor(executor, func, *args)
        return self.create_task(self._call(_function(func), lambda: func(*args), finish=True))

    async def getaddrinfo(self, host: Any, port: Any, **how: int) -> Any:
        """Look a name up without waiting for the look-ups of other names."""
        look_up = functools.partial(socket.getaddrinfo, host, port, **how)
        return await self._call(("name", host), look_up, finish=False)

    async def shutdown_default_executor(self, timeout: float | None = None) -> None:
        """Let calls in progress finish, unless they hang."""
        if self._unfinished:
            await asyncio.wait(self._unfinished, timeout=FINISH_WITHIN)

    async def _call[T](self, key: Hashable, call: Callable[[], T], *, finish: bool) -> T:
        slots = self._slots[key]
        await slots.acquire()
        running = asyncio.wrap_future(in_thread(call), loop=self)

        def ended(_: object) -> None:
            running.exception()  # the caller may be gone, and asyncio would log it as unread
            self._unfinished.discard(running)
            slots.release()

        running.add_done_callback(ended)
        if finish:
            self._unfinished.add(running)
        await asyncio.wait({running})  # a cancelled caller leaves the thread its slot
        return running.result()


def _function(call: Any) -> Hashable:
    """Return the function behind the wrappers of `to_thread` and aiofiles."""
    while isinstance(call, functools.partial):
        in_context = isinstance(getattr(call.func, "__self__", None), contextvars.Context)
        call = call.args[0] if in_context else call.func
    named = getattr(call, "__code__", None) or getattr(call, "__qualname__", type(call))
    return cast(Hashable, named)
