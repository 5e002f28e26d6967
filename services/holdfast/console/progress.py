"""Shows the progress of a long command on standard error.

A terminal gets one line that is redrawn. A log or a pipe gets a line now and then.
"""

import asyncio
import math
from collections import deque
from collections.abc import Callable
from types import TracebackType
from typing import Self

from rich import progress
from rich.table import Column

from holdfast import clock
from holdfast.client.terminal import Console
from holdfast.client.volume_view import size
from holdfast.local.threads import in_thread

LINE_EVERY = 5.0
"""Seconds between two lines where there is no terminal."""
RATE_OVER = 15.0
"""The time left is estimated from the rate of the last so many seconds."""
_SAMPLE_EVERY = 0.5
_POLL = 0.25


class Progress:
    """One piece of work, as a context manager. Standard output stays free for the result.

    `total` and `done` are bytes, or steps if `steps` is set. Steps take unequal times, so they get
    no estimate.
    """

    def __init__(
        self,
        title: str,
        total: int = 0,
        *,
        steps: bool = False,
        console: Console | None = None,
        now: Callable[[], float] = clock.monotonic,
    ) -> None:
        self._title, self._total, self._steps, self._now = title, total, steps, now
        self._console = console or Console(stderr=True, soft_wrap=True)
        self._samples: deque[tuple[float, int]] = deque(maxlen=int(RATE_OVER / _SAMPLE_EVERY))
        self._printed_at, self._note = now(), ""
        one_line = Column(no_wrap=True, overflow="ellipsis", ratio=1)
        self._bar = progress.Progress(
            progress.SpinnerColumn(),
            progress.BarColumn(bar_width=12),
            progress.TextColumn("{task.description}", markup=False, table_column=one_line),
            console=self._console,
            transient=True,
            expand=True,
            refresh_per_second=4,
            redirect_stdout=Console().is_terminal,
        )
        self._task = self._bar.add_task(title, total=total or None)

    def __enter__(self) -> Self:
        if self._console.is_interactive:
            self._bar.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        if self._console.is_interactive:
            self._bar.stop()

    def update(
        self, done: int, total: int | None = None, *, left: float | None = None, note: str = ""
    ) -> None:
        """Report how much is done. `left`: the seconds left, if the caller has an estimate."""
        if total is not None:
            self._total = total
        estimate = self._estimate(done)
        text = self._text(done, estimate if left is None else left, note)
        self._bar.update(self._task, completed=done, total=self._total or None, description=text)
        due = self._now() - self._printed_at >= LINE_EVERY or note != self._note
        if due and not self._console.is_interactive:
            self._console.print(text, markup=False)
            self._printed_at, self._note = self._now(), note

    def _estimate(self, done: int) -> float | None:
        now = self._now()
        if self._samples and done < self._samples[-1][1]:  # the work began again
            self._samples.clear()
        if not self._samples or now - self._samples[-1][0] >= _SAMPLE_EVERY:
            self._samples.append((now, done))
        then, before = self._samples[0]
        if done <= before or now - then < 1 or done > self._total:
            return None
        return (self._total - done) * (now - then) / (done - before)

    def _text(self, done: int, left: float | None, note: str) -> str:
        if self._steps:
            parts = [f"step {min(done + 1, self._total)} of {self._total}"]
        elif self._total:
            parts = [f"{min(100, 100 * done // self._total)} % of {size(self._total)}"]
        else:
            parts = [size(done)]
        if left is not None and not self._steps:
            parts.append(f"{roughly(left)} left")
        return f"{self._title}: {', '.join(filter(None, [*parts, note]))}"


async def of_thread[T](
    title: str, work: Callable[[], T], state: Callable[[], tuple[int, int]]
) -> T:
    """The result of blocking work, done in a thread. `state` gives its bytes: done, and total."""
    working = asyncio.wrap_future(in_thread(work))
    try:
        with Progress(title, state()[1]) as shown:
            while not (await asyncio.wait([working], timeout=_POLL))[0]:
                shown.update(*state())
        return working.result()
    finally:
        working.cancel()


def roughly(seconds: float) -> str:
    """An estimated time, no more exact than an estimate is."""
    if seconds < 100:
        return f"{math.ceil(seconds)} s"
    return f"{seconds / 60:.0f} min" if seconds < 6000 else f"{seconds / 3600:.1f} h"
