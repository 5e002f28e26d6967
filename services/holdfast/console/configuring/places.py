"""Asking each place what its services have loaded, and whether it can use a configuration."""

import asyncio
from collections.abc import Iterable

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.wire.configurations import Configuration, PlaceReply, PlaceRequest

ASK_TIMEOUT = 3.0
CHECK_TIMEOUT = 15.0
"""Seconds; a check runs each fence agent once."""


async def ask(bus: Bus, request: PlaceRequest) -> PlaceReply | None:
    """None: the place is down, or its version does not know the request."""
    timeout = ASK_TIMEOUT if request.check is None else CHECK_TIMEOUT
    try:
        return await bus.request(subjects.admin("decider"), request, PlaceReply, timeout=timeout)
    except BusError:
        return None


async def ask_all(
    bus: Bus, places: Iterable[str], check: Configuration | None = None
) -> dict[str, PlaceReply]:
    """The replies of the places that answer."""
    names = list(places)
    replies = await asyncio.gather(*(ask(bus, PlaceRequest(place=n, check=check)) for n in names))
    return {name: reply for name, reply in zip(names, replies, strict=True) if reply is not None}
