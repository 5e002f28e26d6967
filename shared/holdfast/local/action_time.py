"""The clock of an action's time-outs. It stands still while the action waits for slow storage.

Time is given back only for requests that have completed, so storage that hangs gets none. Outside
of `observing`, this is the monotonic clock. A lease must never be measured with it.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from contextvars import ContextVar

from holdfast import clock
from holdfast.local import progress
from holdfast.local.stopping import end
from holdfast.local.threads import SharedCall

Processes = Callable[[], Iterable[int]]
_READ_WITHIN = 5.0


class _Clock:
    def __init__(self) -> None:
        self.excused = 0.0
        self.timeouts: set[asyncio.Timeout] = set()

    async def follow(
        self, paths: Sequence[str], waiting: Processes | None, excused: Callable[[float], None]
    ) -> None:
        storage = progress.Progress(paths)
        blocked = SharedCall(lambda: waiting is None or progress.blocked(waiting()))
        while self.excused < progress.LONGEST:
            await asyncio.sleep(progress.SAMPLE_EVERY)  # an action that ends soon costs nothing
            before = storage.busy
            storage.sample()
            with contextlib.suppress(OSError):
                if (seconds := storage.busy - before) and await blocked(_READ_WITHIN):
                    self._give_back(seconds)
                    excused(seconds)

    def _give_back(self, seconds: float) -> None:
        self.excused += seconds
        for one in self.timeouts:
            if not one.expired() and (when := one.when()) is not None:
                one.reschedule(when + seconds)


_current: ContextVar[_Clock | None] = ContextVar("action_time", default=None)


@contextlib.asynccontextmanager
async def observing(
    paths: Sequence[str],
    waiting: Processes | None = None,
    excused: Callable[[float], None] = lambda _: None,
) -> AsyncIterator[None]:
    """One action on the storage at `paths`, as `Progress` takes them.

    With `waiting`, time is given back only while one of those processes is blocked: another
    program may keep the storage busy. `excused` is told the seconds that are given back.
    """
    own = _Clock()
    token = _current.set(own)
    tasks = [asyncio.create_task(own.follow(paths, waiting, excused))] if paths else []
    try:
        yield
    finally:
        _current.reset(token)
        if tasks:
            await end(*tasks)


def now() -> float:
    """Seconds, to be compared only within one action."""
    own = _current.get()
    return clock.monotonic() - (own.excused if own else 0.0)


@contextlib.asynccontextmanager
async def timeout(seconds: float) -> AsyncIterator[None]:
    """As `asyncio.timeout`, on this clock."""
    own = _current.get() or _Clock()
    async with asyncio.timeout(seconds) as limit:
        own.timeouts.add(limit)
        try:
            yield
        finally:
            own.timeouts.remove(limit)
