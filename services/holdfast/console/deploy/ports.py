"""Searches for closed ports over ssh, on machines with any version of Holdfast or none."""

import asyncio
import contextlib
from collections.abc import Callable, Mapping

from holdfast.checks import ports as search
from holdfast.client.terminal import report
from holdfast.config import ClusterFile, ports
from holdfast.console.deploy.drivers import Place
from holdfast.console.deploy.remote import Remote
from holdfast.errors import HoldfastError
from holdfast.local import firewall, gatherer, knocks
from holdfast.local.knocks import Attempt
from holdfast.local.step_runner import Runner

STEP_WITHIN = 45.0
_Step = Callable[[list[Attempt]], list[Attempt]]


class OverSsh:
    """The machines that this one can log in to, by place."""

    def __init__(self, remotes: Mapping[str, Remote]) -> None:
        self._remotes = remotes

    async def tried(self, attempts: list[Attempt]) -> list[Attempt]:
        """All machines begin to watch, then all knock, and then all tell what has arrived."""
        if not attempts:
            return []
        async with contextlib.AsyncExitStack() as stack:
            running = {}
            for place, remote in self._remotes.items():
                with contextlib.suppress(HoldfastError):
                    running[place] = await stack.enter_async_context(
                        remote.started(gatherer.PROGRAM)
                    )
            for step in (gatherer.watch, knocks.knock, gatherer.arrivals):
                results = await asyncio.gather(
                    *(_take(step, place, program, attempts) for place, program in running.items())
                )
                attempts = [attempt for result in results for attempt in result]
        return attempts

    async def cure(self, place: str, attempts: list[Attempt]) -> str:
        """From the firewall's rules, which are read there."""
        numbers, addresses = {each.port for each in attempts}, {each.address for each in attempts}
        with contextlib.suppress(HoldfastError):
            _, listing = await self._remotes[place].shell(firewall.SCRIPT)
            return firewall.cure(listing, numbers, addresses)
        return ""


async def _take(step: _Step, place: str, program: Runner, attempts: list[Attempt]) -> list[Attempt]:
    knocking = step is knocks.knock
    own = [each for each in attempts if place == (each.source if knocking else each.place)]
    with contextlib.suppress(HoldfastError):
        return await program.run(STEP_WITHIN, step, own) if own else []
    return []


async def require_open(cluster: ClusterFile, places: list[Place]) -> None:
    """Raises HoldfastError if Holdfast's ports are closed to or from a machine that is blank.

    Other closed ports only get a warning: they must not hold up work on a cluster that runs.
    """
    blank = {place.name for place in places if not place.found["text"]}
    remotes = {place.name: place.remote for place in places if not place.light}
    found = await search.find(OverSsh(remotes), ports.needs(cluster), remotes, doubtful=False)
    for closed in found:
        report(str(closed), style="yellow")
    unmet = (need for closed in found for need in closed.needs if not need.group)
    if at := sorted({need.place for need in unmet if {need.source, need.place} & blank}):
        cure = "open them as shown above, and run this command again"
        raise HoldfastError("ports are closed", place=", ".join(at), cure=cure)
