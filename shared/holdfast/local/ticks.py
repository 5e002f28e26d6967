"""Shared ticks: periodic work of all services is due at the same instants.

A process that wakes up finds the processor's caches cold, which costs more than the work that it
wakes for. On a shared tick it wakes once for all its timers, and nats-server passes the messages of
all services on together. Ticks are the multiples of a period on the wall clock, so that hosts with
synchronised clocks share them, too. The wall clock only shortens a pause: whatever it says, no
pause is longer than its period.
"""

import asyncio
import time

BASE = 0.25
"""The period of pulses and renewals in the standard profile; longer periods are its multiples."""
SHORTEST = 0.1
"""The shortest pause, as a share of the period: a wall clock that stands makes no loop spin."""


def until(period: float, offset: float = 0.0) -> float:
    """Seconds to the next tick of this period, shifted by `offset`; at most `period`."""
    return max(period - (time.time() - offset) % period, SHORTEST * period)


def within(seconds: float) -> float:
    """A pause, shortened to end on a tick if it spans several."""
    return seconds - (time.time() + seconds) % BASE if seconds > 3 * BASE else seconds


async def wait(event: asyncio.Event, period: float, offset: float = 0.0) -> None:
    """Wait until `event` is set. The next tick of this period sets it."""
    timer = asyncio.get_running_loop().call_later(until(period, offset), event.set)
    try:
        await event.wait()
    finally:
        timer.cancel()
