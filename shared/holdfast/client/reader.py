"""Live events for a program that has only the cluster's folder `reader`."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Callable
from pathlib import Path

import nats.errors
from nats.aio.msg import Msg

from holdfast.bus.bus import Bus
from holdfast.bus.connection import read_seed
from holdfast.bus.credentials import tls_context
from holdfast.bus.subjects import EVENTS
from holdfast.client.connection import Unreachable
from holdfast.errors import HoldfastError
from holdfast.local.stopping import end
from holdfast.parsing.text import TextError, key_in

FIRST_WITHIN = 30.0
MAX_WAITING = 1000


async def live_events(folder: Path, listening: Callable[[str], None]) -> AsyncGenerator[bytes]:
    """Every event from now on, once from each server. Raises HoldfastError.

    A reader may not read the record to catch up after the loss of its server, so all servers are
    listened to at once. `listening` is called with the URL of each when that has begun.
    """
    buses = _buses(folder)
    heard: asyncio.Queue[bytes | BaseException] = asyncio.Queue(MAX_WAITING)
    connected = asyncio.Event()
    tasks = [asyncio.create_task(_listen(bus, heard, connected, listening)) for bus in buses]
    try:
        try:
            await asyncio.wait_for(connected.wait(), FIRST_WITHIN)
        except TimeoutError:
            problem = f"no nats-server accepted the reader within {FIRST_WITHIN:.0f} s"
            raise _shut_out(folder, f"{problem}: {buses[0].last_error!r}") from None
        while isinstance(event := await heard.get(), bytes):
            yield event
        raise _shut_out(folder, f"the connection is closed for good: {event}")
    finally:
        await end(*tasks)
        await asyncio.gather(*(bus.close() for bus in buses))


def _buses(folder: Path) -> list[Bus]:
    """One for each server, not yet connected."""
    try:
        servers = key_in(folder / "servers").decode().split(",")
    except (OSError, ValueError, TextError) as error:
        raise HoldfastError(
            f"the addresses of the nats-servers cannot be read: {error}",
            place=str(folder),
            cure="give the folder `reader` of `holdfast init`, `holdfast up` or compose.yaml",
        ) from error
    seed, tls = folder / "reader.nk", tls_context(folder)
    read_seed(seed)  # a bad key is reported now, not after FIRST_WITHIN
    return [
        Bus([url.strip()], name="reader", inbox="_INBOX_reader_reader", seed=seed, tls=tls)
        for url in servers
    ]


async def _listen(
    bus: Bus,
    heard: asyncio.Queue[bytes | BaseException],
    connected: asyncio.Event,
    listening: Callable[[str], None],
) -> None:
    """Pass on one server's events, and at last the error that ends the connection for good."""
    faults: asyncio.Queue[BaseException] = asyncio.Queue()
    bus.on_fault = faults.put_nowait

    async def receive(message: Msg) -> None:
        await heard.put(message.data)

    try:
        await bus.connect()
        await bus.client.subscribe(EVENTS, cb=receive)
        with contextlib.suppress(nats.errors.Error):  # a lost connection subscribes again
            await bus.flush()
        listening(bus.servers[0])
    except Exception as error:
        faults.put_nowait(error)
    connected.set()
    await heard.put(await faults.get())


def _shut_out(folder: Path, problem: str) -> Unreachable:
    return Unreachable(
        problem,
        place=str(folder),
        cure="are the servers in its file `servers` up, and do its keys belong to that cluster?",
    )
