"""Looks for what is left of a cluster, without an operator's key."""

import asyncio
import contextlib
from collections.abc import Iterable
from pathlib import Path

from holdfast.bus.credentials import path_of
from holdfast.client.connection import CONNECT_TIMEOUT, DECIDER
from holdfast.client.leader import read_status
from holdfast.config.model import ClusterFile
from holdfast.errors import HoldfastError
from holdfast.sections import PRIMARY
from holdfast.wire import StatusReply

CONNECT_WITHIN = 3.0


async def listens(addresses: Iterable[str], port: int) -> bool:
    """Whether one of these addresses accepts a TCP connection."""

    async def accepts(address: str) -> bool:
        try:
            async with asyncio.timeout(CONNECT_WITHIN):
                _, writer = await asyncio.open_connection(address, port)
        except OSError:
            return False
        writer.close()
        return True

    return any(await asyncio.gather(*map(accepts, addresses)))


async def with_bus(cluster: ClusterFile) -> list[str]:
    """The places whose nats-server listens."""
    places = cluster.places()
    asked = (listens(one.all_addresses(), one.bus.client_port) for one in places.values())
    found = await asyncio.gather(*asked)
    return [name for name, up in zip(places, found, strict=True) if up]


async def ask_leader(
    cluster: ClusterFile, place: str, secrets: Path, through: list[str]
) -> dict[str, StatusReply | None]:
    """A leader's status through each of these places, with the key of the decider of `place`.

    Each server is asked, since the routes between them may be what is broken. None: no leader
    answers there. A place is left out if its server does not let that key in.
    """
    found: dict[str, StatusReply | None] = {}

    async def ask(other: str) -> None:
        with contextlib.suppress(HoldfastError, TimeoutError):
            bus = path_of(cluster, place, DECIDER, secrets, to=other, network=PRIMARY, bound=False)
            try:
                await asyncio.wait_for(bus.connect(), CONNECT_TIMEOUT)
                found[other] = None
                found[other] = await read_status(bus)
            finally:
                await bus.close()

    await asyncio.gather(*map(ask, through))
    return found
