"""The leader gives standbys their turns for scheduled rehearsals, and tells them about production.

No decision depends on either.
"""

import asyncio
import contextlib
from collections.abc import Callable

from holdfast import clock
from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.failover_decider.core.rehearsals import comparing, turns
from holdfast.failover_decider.core.state import NodeView, State
from holdfast.local import ticks
from holdfast.wire import Acknowledged
from holdfast.wire.behaviour import Production
from holdfast.wire.comparisons import Describe, Described

OFFER_EVERY = 5.0
"""Seconds; by then the pulses show a rehearsal that has begun."""
REPLY_WITHIN, DESCRIBE_WITHIN = 3.0, 25.0


async def offer_turns(bus: Bus, state: Callable[[], State]) -> None:
    """Offer one node its turn at a time, each after the other, for ever."""
    last = ""
    while True:
        await asyncio.sleep(ticks.until(OFFER_EVERY))
        await asyncio.gather(*(_relay(bus, *one) for one in comparing(state(), clock.monotonic())))
        if offers := turns(state(), clock.monotonic()):
            last = min(offers, key=lambda node: (node <= last, node))
            with contextlib.suppress(BusError):  # it is offered again
                subject = subjects.command(last, "recovery")
                await bus.request(subject, offers[last], Acknowledged, timeout=REPLY_WITHIN)


async def _relay(bus: Bus, group: str, standby: NodeView, owner: NodeView | None) -> None:
    with contextlib.suppress(BusError):  # the standby's pulse asks again
        described = Described()
        if owner is not None and owner.boot is not None:
            subject = subjects.command(owner.node, "recovery")
            asked = Describe(group=group, boot=owner.boot, behaviour=True)
            described = await bus.request(subject, asked, Described, timeout=DESCRIBE_WITHIN)
        if standby.boot is not None:
            subject = subjects.command(standby.node, "recovery")
            told = Production(group=group, boot=standby.boot, resources=described.behaviour)
            await bus.request(subject, told, Acknowledged, timeout=REPLY_WITHIN)
