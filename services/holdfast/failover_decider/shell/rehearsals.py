"""The leader gives the standbys their turns for scheduled rehearsals. No decision depends on it."""

import asyncio
import contextlib
from collections.abc import Callable

from holdfast import clock
from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.failover_decider.core.rehearsals import turns
from holdfast.failover_decider.core.state import State
from holdfast.local import ticks
from holdfast.wire import Acknowledged

OFFER_EVERY = 5.0
"""Seconds; by then the pulses show a rehearsal that has begun."""
REPLY_WITHIN = 3.0


async def offer_turns(bus: Bus, state: Callable[[], State]) -> None:
    """Offer one node its turn at a time, each after the other, for ever."""
    last = ""
    while True:
        await asyncio.sleep(ticks.until(OFFER_EVERY))
        if offers := turns(state(), clock.monotonic()):
            last = min(offers, key=lambda node: (node <= last, node))
            with contextlib.suppress(BusError):  # it is offered again
                subject = subjects.command(last, "recovery")
                await bus.request(subject, offers[last], Acknowledged, timeout=REPLY_WITHIN)
