"""Shared ticks: periodic work of all services is due at the same instants.

A process that wakes up finds the processor's caches cold, which costs more than the work that it
wakes for. On a shared tick it wakes once for all its timers, and nats-server passes the messages of
all services on together. Ticks are the multiples of a period on the wall clock, so that hosts with
synchronised clocks share them, too. The wall clock only shortens a pause: whatever it says, no
pause is longer than its period.
"""

import asyncio
import time

SHORTEST = 0.1
"""The shortest pause, as a share of the period: a wall clock that stands makes no loop spin."""
EARLY = 0.002
"""Seconds by which a timer may ring before its tick."""


def until(period: float) -> float:
    """Seconds to the next tick of this period; at most `period`."""
    left = period - time.time() % period
    return period if left < EARLY else max(left, SHORTEST * period)


async def wait(event: asyncio.Event, period: float) -> None:
    """Wait until `event` is set. The next tick of this period sets it."""
    timer = asyncio.get_running_loop().call_later(until(period), event.set)
    try:
        await event.wait()
    finally:
        timer.cancel()
