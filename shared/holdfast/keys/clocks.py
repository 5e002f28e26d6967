"""Compares the wall clocks of machines, on whose agreement signed requests depend."""

import statistics
import time
from collections.abc import Awaitable, Callable, Collection

import msgspec

from holdfast.clock import monotonic
from holdfast.keys.confirmation import LASTS

TOO_FAR = LASTS / 2
"""Seconds. Two clocks that are each less far off than this accept each other's signatures."""
HARM = "`fence confirm`, `fence allow` and new configurations can be refused"
CURE = "run chrony or systemd-timesyncd there; `timedatectl` shows whether it works"


class Clock(msgspec.Struct, frozen=True):
    """The seconds by which a clock is ahead of this machine's, give or take `error`."""

    ahead: float
    error: float

    def beyond(self, limit: float) -> bool:
        """Return whether the clock is certainly more than `limit` seconds off."""
        return abs(self.ahead) - self.error > limit

    def against(self, other: Clock) -> Clock:
        """Return this clock as it compares with another one."""
        return Clock(self.ahead - other.ahead, self.error + other.error)

    def __str__(self) -> str:
        off = abs(self.ahead)
        amount = f"{off:.0f} s" if off < 120 else f"{off / 60:.0f} min"
        return f"{amount} {'ahead of' if self.ahead > 0 else 'behind'}"


OWN = Clock(0.0, 0.0)
"""The clock of this machine."""


async def compare(read: Callable[[], Awaitable[Collection[float]]]) -> list[Clock]:
    """Compare the wall times that `read` fetches with this machine's.

    The time that it takes counts as error, so a busy machine or a slow link shows no difference.
    """
    began, wall = monotonic(), time.time()
    times = await read()
    half = (monotonic() - began) / 2
    return [Clock(theirs - wall - half, half) for theirs in times]


def usual(clocks: Collection[Clock]) -> Clock:
    """Return the median clock. Of two in the middle, the one nearer to this machine's is taken."""
    aheads = [clock.ahead for clock in clocks]
    median = min(statistics.median_low(aheads), statistics.median_high(aheads), key=abs)
    return next(clock for clock in clocks if clock.ahead == median)
