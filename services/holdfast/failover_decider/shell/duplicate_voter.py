"""Detects a second machine that votes under this voter's name, by sending a request to that name.

A voter that yields to another has the memory of a copy, without the other's later votes. So it
forgets its terms, and learns from the other voters when it may vote again.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable

from holdfast import clock
from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.lease import Seat
from holdfast.local import ticks
from holdfast.structs import replace
from holdfast.wire import Learn, Terms

POLLS = 5
"""Looks within the time that one of them counts for."""
WITHIN = 0.3
"""Seconds in which another one answers; it is as near as this one's own nats-server."""
_log = logging.getLogger("holdfast.voter")


async def _nobody() -> None:
    """Nobody is told."""


class DuplicateDetector:
    """`report` hears what is wrong, and "" when it is well again; `yielded` that the memory of this
    voter counts no more."""

    def __init__(
        self,
        bus: Bus,
        place: str,
        boot: str,
        patience: float,
        report: Callable[[str], None],
    ) -> None:
        self._bus, self._place, self._report = bus, place, report
        self._seat = Seat(boot=boot, ttl=patience, since=clock.monotonic())
        self._problem = ""
        self.yielded: Callable[[], None] = lambda: None
        self.settled: Callable[[], Awaitable[None]] = _nobody
        """Told, once, that this boot has the seat."""
        self._noted = False

    def resume(self, boot: str) -> None:
        """The seat was this boot's before this service was restarted: it is no newcomer."""
        if boot == self._seat.boot:
            long_since = self._seat.since - self._seat.ttl
            self._seat, self._noted = replace(self._seat, since=long_since), True

    @property
    def boot(self) -> str:
        """This machine's."""
        return self._seat.boot

    def objection(self) -> str:
        """Why this voter may not vote now; empty if it may."""
        return self._seat.objection(clock.monotonic())

    async def keep(self, electorate: Callable[[], str]) -> None:
        """Look again and again, until cancelled."""
        while True:
            await self._poll(electorate())
            if not self._noted and self._seat.settled(clock.monotonic()):
                self._noted = True
                await self.settled()
            await asyncio.sleep(ticks.within(max(0.0, self._seat.ttl / POLLS - WITHIN)))

    def questioned(self, question: Learn) -> Terms | None:
        """Somebody asks under this voter's own name: itself, or another one, who is answered."""
        if question.boot == self._seat.boot:
            return None
        self._met(question.boot, settled=question.settled)
        settled = self._seat.settled(clock.monotonic())
        return Terms(voter=self._place, blank=True, terms=[], boot=self._seat.boot, settled=settled)

    async def _poll(self, electorate: str) -> None:
        asked = clock.monotonic()
        question = Learn(
            voter=self._place,
            electorate=electorate,
            boot=self._seat.boot,
            settled=self._seat.settled(asked),
        )
        try:
            reply = await self._bus.request(
                subjects.lease(self._place), question, Terms, timeout=WITHIN
            )
        except BusError:
            # Nobody, or no bus: then nobody can be met, and votes may still come over other paths.
            self._seat = self._seat.alone(asked)
            self._report_change()
        else:
            self._met(reply.boot, settled=reply.settled)

    def _met(self, other: str, *, settled: bool) -> None:
        now = clock.monotonic()
        before = self._seat.met
        self._seat = self._seat.meets(other, now, settled=settled)
        if self._seat.met != before:
            self._noted = False
            self.yielded()
        self._report_change()

    def _report_change(self) -> None:
        other = self._seat.other
        if bool(other) == bool(self._problem):
            return
        self._problem = (
            f"two machines vote as {self._place}: this one, boot {self._seat.boot}, and boot "
            f"{other}. Was a copy of this machine booted? Shut it down, or stop Holdfast there"
            if other
            else ""
        )
        _log.error("%s", self._problem or "this voter is alone under its name again")
        self._report(self._problem)
