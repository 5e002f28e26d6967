"""This place's part in the search for closed ports: it knocks, watches, and reads its firewall."""

import asyncio
import contextlib

from holdfast.checks import ports as search
from holdfast.config import ports
from holdfast.config.volume_check import address_of, copied
from holdfast.local import firewall, knocks, programs
from holdfast.local.environment import clean_environment
from holdfast.local.knocks import Attempt
from holdfast.service import Runtime
from holdfast.wire.inspections import MOST_CURE, PortsAnswer, PortsQuestion


async def answer(rt: Runtime, question: PortsQuestion) -> PortsAnswer:
    """Do one step. A request cannot point a knock at a machine outside the cluster file."""
    attempts = [each for each in question.attempts if each.address in _addresses(rt, each.place)]
    if question.step == "watch":
        return PortsAnswer(attempts=await _watch(rt, attempts))
    if question.step == "knock":
        valid = [each for each in attempts if 0 < each.port < 65536 and each.mark in knocks.MARKS]
        with contextlib.suppress(TimeoutError, OSError):  # a name server may hang
            async with asyncio.timeout(search.KNOCKS_WITHIN):
                return PortsAnswer(attempts=await asyncio.to_thread(knocks.knock, valid))
    if question.step == "cure" and attempts:
        script = ["/bin/sh", "-c", firewall.SCRIPT]
        ended = await programs.run(script, search.KNOCKS_WITHIN, clean_environment(), most=1 << 20)
        numbers, addresses = {each.port for each in attempts}, {each.address for each in attempts}
        cure = await asyncio.to_thread(firewall.cure, ended.text, numbers, addresses)
        return PortsAnswer(cure=cure if len(cure) <= MOST_CURE else "")
    return PortsAnswer()


def _addresses(rt: Runtime, place: str) -> list[str]:
    cluster = rt.cluster
    if place not in cluster.places():
        return []
    members = (volume.members.get(place) for volume in copied(cluster).values())
    of_copies = (address_of(cluster, place, member) for member in members if member)
    return [*cluster.places()[place].all_addresses(), *of_copies]


async def _watch(rt: Runtime, attempts: list[Attempt]) -> list[Attempt]:
    attempts, bus = knocks.marked(attempts), search.OverBus(rt.bus)
    questions = {
        source: PortsQuestion("knock", [each for each in attempts if each.source == source])
        for source in {each.source for each in attempts} & rt.cluster.places().keys()
    }
    with contextlib.ExitStack() as sockets:
        watch = knocks.Watch(sockets)
        answers = await asyncio.gather(*(bus.ask(*asked) for asked in questions.items()))
        return watch.arrivals([attempt for answer in answers for attempt in answer.attempts])


async def unknown_name(rt: Runtime, live: list[str]) -> str:
    """Say which of the `live` places this one could not call again, since its name is unknown.

    A container engine forgets the name of a place that is off, so only live ones are asked about.
    """
    for name, place in rt.cluster.places().items():
        if name in live and await asyncio.to_thread(knocks.look_up, place.address) is None:
            return (
                f"{rt.place} cannot look up {place.address}, and so cannot connect to {name} "
                "again: add that name to DNS or /etc/hosts"
            )
    return ""


async def problem(rt: Runtime, *, leading: bool) -> str:
    """The closed ports of this place. The leader also speaks for the places without a vote."""
    voteless = rt.cluster.places().keys() - {*rt.cluster.cluster.voters} if leading else set()
    needs = ports.needs(rt.cluster)
    found = await search.find(search.OverBus(rt.bus), needs, {rt.place, *voteless}, doubtful=False)
    return ". ".join(map(str, found))
