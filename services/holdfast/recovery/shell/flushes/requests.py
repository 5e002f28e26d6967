"""Answers a storage service's request to flush a group: first its guests, then this host's caches.

Child processes do all the waiting, so a flush that hangs delays neither an order nor the lease.
"""

import asyncio
import sys
from collections import defaultdict
from collections.abc import Callable, Mapping

from holdfast.clock import monotonic
from holdfast.config.volume_check import volumes_of
from holdfast.kinds.vm.section import VmResource
from holdfast.local import programs
from holdfast.local.environment import clean_environment
from holdfast.recovery.shell.flushes.guests import FREEZE_WITHIN, Guests
from holdfast.recovery.shell.groups.actor import Actor
from holdfast.service import Runtime
from holdfast.wire.images import FLUSH_WITHIN, FLUSHED, FlushReply, FlushRequest, combine_flushes

PROGRAM = (sys.executable, "-I", "-m", "holdfast.kinds.filesystem.flushing")


class Flushes:
    """`sockets` returns where this node serves each volume."""

    def __init__(
        self, rt: Runtime, actors: Mapping[str, Actor], sockets: Callable[[], dict[str, str]]
    ) -> None:
        self._rt, self._actors, self._sockets = rt, actors, sockets
        self.guests = Guests(rt.spawn)
        self._turns: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)

    async def serve(self, request: FlushRequest) -> FlushReply:
        """Answer within FLUSH_WITHIN. A flush that takes longer goes on in the kernel."""
        actor = self._actors.get(request.group)
        if actor is None or actor.state.all_stopped():
            return FLUSHED
        deadline = monotonic() + FLUSH_WITHIN
        guests = [
            self.guests.flush(one.domain, FREEZE_WITHIN, lambda: _migrates(actor))
            for one in actor.plan.resources.values()
            if isinstance(one, VmResource)
        ]
        of_guests = await asyncio.gather(*guests)
        problem = await self._flush_host(request.group, deadline)
        return combine_flushes([FlushReply(problem=problem, flushed=not problem), *of_guests])

    async def _flush_host(self, group: str, deadline: float) -> str:
        place, sockets = self._rt.place, self._sockets()
        volumes = [one for one in volumes_of(self._rt.cluster, group) if one in sockets]
        command = [*PROGRAM, *(f"{one}={sockets[one]}" for one in volumes)]
        try:
            async with asyncio.timeout(deadline - monotonic()), self._turns[group]:
                ended = await programs.run(command, None, clean_environment())
        except TimeoutError:
            return f"{place} has not flushed its caches within {FLUSH_WITHIN:g} s"
        return (
            "" if ended.ok else f"{place} cannot flush its caches: {ended.last_line or ended.how}"
        )


def _migrates(actor: Actor) -> bool:
    return actor.state.sending() or actor.state.held_arrival() is not None
