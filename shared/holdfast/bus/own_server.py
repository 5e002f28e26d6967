"""Chooses the nats-server of a service by the messages that it passes on, not by its pings.

A server whose routes are blocked still answers pings, and cuts its clients off from the cluster. So
after an unanswered request a service surveys the servers, and moves to one that reaches more of the
voters' servers. It returns to its own as soon as that one is as good: the loss of the other place
would cut it off until its pings time out, just when it is needed for the failover.
"""

import asyncio
import contextlib
import logging
from collections import Counter
from collections.abc import Callable, Mapping, Sequence

import nats.errors
from nats.aio.msg import Msg

from holdfast.bus.connection import Connection
from holdfast.errors import HoldfastError

PROBE = "probe"
"""The subject in a service's inbox to which the service itself may publish."""
FIRST_PAUSE, LONGEST_PAUSE = 2.0, 15.0
PROBE_WITHIN = 2.0
PROBES, FEWEST_PROBES = 10, 3
"""Messages that enter at each server. One that took too few was reached too late to be judged."""
_log = logging.getLogger("holdfast.bus")

Links = Mapping[str, set[str]]
"""For each place whose server answers, the places whose servers it hears, itself included."""


def choose(links: Links, voters: Sequence[str], own: str, current: str) -> str:
    """The place whose server a service should use. Pure."""
    if current not in links:
        return current
    if all(len(heard) == 1 for heard in links.values()):
        # No route is left. Services that all choose the same server still reach each other.
        return next((voter for voter in voters if voter in links), current)
    preferred = [place for place in (own, current, *voters) if place in links]
    return max(preferred, key=lambda place: len(links[place].intersection(voters)))


async def prefer(
    bus: Connection, dial: Callable[[], Connection], places: Sequence[str], voters: Sequence[str]
) -> None:
    """Keep `bus` on the best server, until cancelled. `dial` makes another connection like it.

    `places` names the place of each of the bus's servers. The first is the service's own.
    """
    place_of, own = dict(zip(bus.servers, places, strict=True)), places[0]
    bus.on_connected.append(lambda: bus.doubted.set() if current() != own else None)

    def current() -> str:
        url = bus.client.connected_url
        return place_of.get(url.geturl(), own) if url else own

    pause, proposed = FIRST_PAUSE, ""
    while True:
        if not (bus.doubted.is_set() or bus.unlinked or proposed or current() != own):
            pause = FIRST_PAUSE
            await bus.doubted.wait()
        if not proposed:
            await asyncio.sleep(pause)
            pause = min(2 * pause, LONGEST_PAUSE)
        bus.doubted.clear()
        surveyed = {
            url: place for url, place in place_of.items() if place in (own, current(), *voters)
        }
        links, urls = await _survey(dial, surveyed)
        unlinked = sorted(links.keys() - links[own]) if own in links else []
        if unlinked != bus.unlinked:
            bus.unlinked, pause = unlinked, FIRST_PAUSE
        best = choose(links, voters, own, current())
        if best == current():
            proposed = ""
        elif best in (own, proposed):
            _log.warning("moving from the nats-server of %s to that of %s", current(), best)
            await bus.client.move_to(urls[best])
            pause, proposed = FIRST_PAUSE, ""
        else:  # a server that has just started lacks its routes for a moment, so look again
            proposed = best


async def _survey(
    dial: Callable[[], Connection], place_of: Mapping[str, str]
) -> tuple[Links, dict[str, str]]:
    """Send messages in at each server, and see where they come out.

    Returns the links, and the URL at which the server of each place has answered.
    """
    heard, urls = Counter[tuple[str, str]](), dict[str, str]()

    async def probe(url: str, place: str) -> None:
        async def receive(message: Msg) -> None:
            heard[place, message.data.decode(errors="replace")] += 1
            urls.setdefault(place, url)

        with contextlib.suppress(OSError, nats.errors.Error, HoldfastError):
            connection = dial()
            connection.servers, connection.on_fault, connection.quiet = [url], lambda _: None, True
            subject = f"{connection.inbox}.{PROBE}"
            try:
                async with asyncio.timeout(PROBE_WITHIN):
                    await connection.connect()
                    await connection.client.subscribe(subject, cb=receive, pending_msgs_limit=1000)
                    while True:
                        await connection.client.publish(subject, place.encode())
                        await asyncio.sleep(PROBE_WITHIN / PROBES)
            finally:
                await connection.close()

    async with asyncio.TaskGroup() as probes:
        for url, place in place_of.items():
            probes.create_task(probe(url, place))
    answered = [place for place in urls if heard[place, place] >= FEWEST_PROBES]
    return {place: {other for other in answered if heard[place, other]} for place in answered}, urls
