"""Finds closed ports and words their cure, for `deploy`, `protect`, `status` and `doctor`."""

import asyncio
from collections import defaultdict
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import Protocol

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.config import ports
from holdfast.config.ports import Need
from holdfast.local.knocks import KNOCK_WITHIN, Attempt
from holdfast.wire.inspections import (
    MOST_ATTEMPTS,
    ClockReply,
    ClockRequest,
    PortsAnswer,
    PortsQuestion,
)

KNOCKS_WITHIN = KNOCK_WITHIN + 1.5
ANSWER_WITHIN = KNOCKS_WITHIN + 3.0
MOST_NAMED = 6
"""Ports in one message. The others are named once these are open."""
_NO_ANSWER = PortsAnswer()


class Machines(Protocol):
    """A way to the machines of the places. One that does not answer gives no result."""

    async def tried(self, attempts: list[Attempt]) -> list[Attempt]:
        """The attempts that were made, with their results."""

    async def cure(self, place: str, attempts: list[Attempt]) -> str:
        """What opens the ports of these attempts in the place's firewall, if that is known."""


@dataclass(frozen=True, kw_only=True)
class ClosedPorts:
    """The unmet needs at one place. `certain` is as in `Closed`."""

    place: str
    needs: list[Need]
    certain: bool
    commands: str
    """What opens the ports in the place's firewall; empty if that is not known."""

    @property
    def problem(self) -> str:
        """Who cannot reach which ports, and what needs them."""
        sources = ", ".join(dict.fromkeys(need.source for need in self.needs))
        purposes = {need.port: need.purpose for need in self.needs}
        listed = ", ".join(f"{port} (for {purpose})" for port, purpose in purposes.items())
        plural = "s" if len(purposes) > 1 else ""
        return f"{sources} cannot reach {self.place} at TCP port{plural} {listed}"

    def cure(self, accept: str = "") -> str:
        """What to do. `accept`: how to accept a service's closed port, if not by its key."""
        cure = f"check the firewall of {self.place}, and those between the machines"
        cure = f"on {self.place}, {self.commands}" if self.commands else cure
        if not self.certain:
            return f"unless its clients are let in, {cure}"
        if group := next((need.group for need in self.needs if need.group), ""):
            accept = accept or f"set `client_ports = []` in [groups.{group}]"
            return f"{cure}. If its clients are let in already, {accept}"
        return cure

    def __str__(self) -> str:
        return f"{self.problem}: {self.cure()}"


async def find(
    machines: Machines, needs: list[Need], at: Collection[str], *, doubtful: bool = True
) -> list[ClosedPorts]:
    """What is closed at the places `at`. `doubtful`: also what the clients may well reach."""
    own = [need for need in needs if need.place in at]
    attempts = await machines.tried(_attempts(own))
    # Whether a service's port counts as closed depends on the other nodes of its group.
    stopped = {attempt.port for attempt in attempts if ports.is_stopped(attempt)}
    others = [
        each for each in needs if each.group and each.port in stopped and each.place not in at
    ]
    attempts += await machines.tried(_attempts(others))
    found = defaultdict[tuple[str, bool], list[Need]](list)
    for closed in ports.closed([*own, *others], attempts):
        if closed.need.place in at and (closed.certain or doubtful):
            found[closed.need.place, closed.certain].append(closed.need)

    async def described(place: str, certain: bool) -> ClosedPorts:
        first = list(dict.fromkeys(need.port for need in found[place, certain]))[:MOST_NAMED]
        named = [need for need in found[place, certain] if need.port in first]
        commands = await machines.cure(place, _attempts(named))
        commands = commands if commands.isprintable() else ""
        return ClosedPorts(place=place, needs=named, certain=certain, commands=commands)

    return await asyncio.gather(*(described(*key) for key in sorted(found)))


def _attempts(needs: Iterable[Need]) -> list[Attempt]:
    return list(dict.fromkeys(need.attempt() for need in needs))


class OverBus:
    """The machines of a running cluster, whose deciders knock and watch."""

    def __init__(self, bus: Bus) -> None:
        self._bus = bus

    async def tried(self, attempts: list[Attempt]) -> list[Attempt]:
        """Each place watches for the knocks that it asks the sources for."""
        by_place = defaultdict[str, list[Attempt]](list)
        for attempt in attempts:
            by_place[attempt.place].append(attempt)
        answers = await asyncio.gather(
            *(
                self.ask(place, PortsQuestion("watch", its[first : first + MOST_ATTEMPTS]))
                for place, its in by_place.items()
                for first in range(0, len(its), MOST_ATTEMPTS)
            )
        )
        return [attempt for answer in answers for attempt in answer.attempts]

    async def cure(self, place: str, attempts: list[Attempt]) -> str:
        """The place reads its own firewall."""
        answer = await self.ask(place, PortsQuestion("cure", attempts[:MOST_ATTEMPTS]))
        return answer.cure

    async def ask(self, place: str, question: PortsQuestion) -> PortsAnswer:
        """The answer is empty if the place is silent."""
        within = KNOCKS_WITHIN if question.step == "knock" else ANSWER_WITHIN
        request = ClockRequest(place=place, ports=question)
        try:
            reply = await self._bus.request(
                subjects.admin("inspect"), request, ClockReply, timeout=within
            )
        except BusError:
            return _NO_ANSWER
        return reply.ports or _NO_ANSWER
