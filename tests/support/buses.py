"""Connected buses, closed at the end of the test, and waiting for JetStream. A pytest plugin."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any
from unittest.mock import patch

import pytest

from holdfast.bus import jetstream, readers, reserved, streams
from holdfast.bus.bus import Bus
from holdfast.bus.errors import BusError, Conflict, StoreRefused
from holdfast.bus.store import OwnershipStore
from holdfast.local.stopping import end
from holdfast.ownership import OwnershipRecord
from tests.support.nats import NatsServer

MakeBus = Callable[..., Awaitable[Bus]]
WITHIN = 60.0
AGAIN = 0.05
_EXPECTS_A_VALUE = {"Nats-Expected-Last-Subject-Sequence": "1"}


@pytest.fixture
async def make_bus() -> AsyncIterator[MakeBus]:
    """`await make_bus(servers, name)`: connected to the first server, the others to fall back."""
    buses: list[Bus] = []

    async def make(servers: Sequence[NatsServer], name: str = "test") -> Bus:
        bus = Bus([server.url for server in servers], name=name, inbox=f"_INBOX_{name}")
        faults: list[BaseException] = []
        bus.on_fault = faults.append
        buses.append(bus)
        await bus.connect()
        return bus

    yield make
    for bus in buses:
        await bus.close()


async def ungated(_subject, _headers, _body, request, handler):
    """Pass every request on, for a test in which signatures do not matter."""
    return await handler(request)


@contextmanager
def patient() -> Iterator[None]:
    """For calls that a decider repeats and a test makes once: a slow disk does not fail them.

    Only where every stream has its leader, because during an election nobody answers.
    """
    with (
        patch.object(streams, "CALL_TIMEOUT", WITHIN),
        patch.object(readers, "CALL_TIMEOUT", WITHIN),
    ):
        yield


async def led(bus: Bus, stream: str) -> dict[str, Any]:
    """What JetStream says of a replicated stream, once it has a leader."""
    async with asyncio.timeout(WITHIN):
        while True:
            with suppress(BusError):
                info = await jetstream.api(bus, f"STREAM.INFO.{stream}", {}, timeout=1.0)
                if info["cluster"].get("leader"):
                    return info
            await asyncio.sleep(AGAIN)


async def lead_from(bus: Bus, stream: str, server: str) -> None:
    """Make `server` the leader of a replicated stream."""
    call, to = f"STREAM.LEADER.STEPDOWN.{stream}", {"placement": {"preferred": server}}
    async with asyncio.timeout(WITHIN):
        while (cluster := (await led(bus, stream))["cluster"])["leader"] != server:
            if any(peer["name"] == server and peer["current"] for peer in cluster["replicas"]):
                with suppress(BusError):
                    await jetstream.api(bus, call, to, timeout=1.0)
            await asyncio.sleep(AGAIN)


async def routed(bus: Bus, subject: str) -> None:
    """Wait until a write to this unused subject reaches the leader of its stream. Writes nothing.

    A stream's subscription can reach the bus's server after the reply to the stream's creation.
    """
    async with asyncio.timeout(WITHIN):
        while True:
            try:
                await jetstream.publish(bus, subject, b"", headers=_EXPECTS_A_VALUE, timeout=1.0)
            except StoreRefused:
                return
            except BusError:
                await asyncio.sleep(AGAIN)


async def writable(bus: Bus, *buckets: str) -> None:
    """As `routed`, for new buckets."""
    for bucket in buckets:
        await routed(bus, reserved.subject(f"$KV.{bucket}.none"))


async def written(store: OwnershipStore, record: OwnershipRecord, revision: int) -> int:
    """Compare-and-set across a change of stream leader, as the decider does; the new revision.

    An attempt that got no answer may have had its effect, which only the watch tells.
    """
    async with asyncio.timeout(WITHIN):
        while True:
            try:
                return await store.compare_and_set(record, revision, timeout=1.0)
            except Conflict:
                if found := await _revision_of(store, record):
                    return found
            except BusError:
                pass
            await asyncio.sleep(AGAIN)


async def _revision_of(store: OwnershipStore, record: OwnershipRecord) -> int:
    """0 if it is not the current record of its group."""
    seen: list[tuple[OwnershipRecord, int]] = []
    loaded = asyncio.Event()
    watch = asyncio.create_task(store.watch(lambda *one: seen.append(one), loaded.set))
    try:
        await loaded.wait()
    finally:
        await end(watch)
    return next((revision for one, revision in seen if one == record), 0)
