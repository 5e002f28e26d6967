"""When a node's monitor and its recovery service send their pulses.

A node is heard every `pulse_every`, and a pulse of either service counts. So while the two hear
each other they take turns, which halves the pulses. One that is alone sends them all.
"""

import asyncio
import math

from holdfast import clock
from holdfast.local import ticks
from holdfast.timing import Timing

MIN_GAP = 0.02
"""Seconds between pulses: changes that come together travel together."""


class PulseTurns:
    """The turns of one of the two services. `second`: it has the ticks between the other's."""

    def __init__(self, timing: Timing, *, second: bool) -> None:
        self._every = timing.pulse_every
        self._offset = timing.pulse_every if second else 0.0
        # The decider also judges each service by itself, and that must bear two lost pulses.
        self._possible = 3 * 2 * timing.pulse_every <= timing.suspect_after
        self._other_heard = -math.inf

    def heard_other(self, now: float) -> None:
        """The other service has sent a pulse."""
        self._other_heard = now

    def period(self, now: float) -> float:
        """Seconds between this service's pulses, as of one that it sends now."""
        shared = self._possible and now - self._other_heard < 2 * self._every
        return 2 * self._every if shared else self._every

    async def wait(self, changed: asyncio.Event, busy: int = 1) -> None:
        """After a pulse, wait for the next turn, or until `changed` is set.

        The gap grows with the number of `busy` groups, since each pulse reports them all.
        """
        sent, gap = clock.monotonic(), min(MIN_GAP * max(1, busy), self._every / 2)
        await ticks.wait(changed, self.period(sent), self._offset)
        if (early := sent + gap - clock.monotonic()) > 0:
            await asyncio.sleep(early)
