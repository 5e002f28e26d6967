"""Which copies of a volume flush much more slowly than another. Pure."""

from collections.abc import Mapping
from typing import NamedTuple

FACTOR, FLOOR = 10, 0.1
"""A slow copy's flushes take more than FACTOR times those of another, and over FLOOR seconds."""
LASTS = 30
"""Intervals of `[monitor]` for which a copy must be slow, and then no longer slow."""
WINDOWS, MIN_WINDOWS = 6, 3
"""Flushes are averaged over a sixth of that time. One or two slow windows are no finding."""

Totals = Mapping[str, tuple[int, float]]


class _Slow(NamedTuple):
    since: float
    last: float
    windows: int
    problem: str = ""


class SlowCopies:
    """Compares the running totals that a primary reports."""

    def __init__(self) -> None:
        self._start: Totals = {}
        self._started = 0.0
        self._slow: dict[str, _Slow] = {}

    def take(self, totals: Totals, now: float, interval: float) -> dict[str, str]:
        """The next report. Gives the problem of each copy that has been slow for long enough."""
        lasts = LASTS * interval
        if now - self._started >= lasts / WINDOWS or not self._start:
            self._judge(_means(self._start, totals), now, lasts)
            self._start, self._started = totals, now
        self._slow = {
            name: one
            for name, one in self._slow.items()
            if name in totals and now - one.last < lasts
        }
        return {name: one.problem for name, one in self._slow.items() if one.problem}

    def _judge(self, means: Mapping[str, float], now: float, lasts: float) -> None:
        if len(means) < 2:
            return
        fastest = min(means, key=means.__getitem__)
        for name, mean in means.items():
            since, _, windows, problem = self._slow.get(name, _Slow(self._started, now, 0))
            if mean > max(FLOOR, FACTOR * means[fastest]):
                if now - since >= lasts and windows + 1 >= MIN_WINDOWS:
                    problem = (
                        f"the copy on {name} takes {1000 * mean:.0f} ms for a flush, and that on "
                        f"{fastest} {1000 * means[fastest]:.1f} ms: check its disk and its network"
                    )
                self._slow[name] = _Slow(since, now, windows + 1, problem)
            elif not problem:
                self._slow.pop(name, None)


def _means(old: Totals, new: Totals) -> dict[str, float]:
    """The mean seconds of each copy that has flushed meanwhile. A restart lowers the totals."""
    return {
        name: (seconds - old[name][1]) / (count - old[name][0])
        for name, (count, seconds) in new.items()
        if name in old and count > old[name][0] and seconds >= old[name][1]
    }
