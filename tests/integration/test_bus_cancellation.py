"""A cancellation that meets an answer of the bus is not lost."""

import asyncio
import time

import pytest

from holdfast.bus import jetstream
from holdfast.bus.bus import Bus
from holdfast.bus.streams import ensure_streams
from holdfast.bus.subjects import EVENT_STREAM
from holdfast.bus.watch import Watch
from holdfast.history.feed import replay
from holdfast.local.stopping import end

TURNS = range(10)
"""Turns of the event loop from the arrival of a message; its reader has it within these."""


async def ask(bus):
    while True:
        await jetstream.api(bus, f"STREAM.INFO.{EVENT_STREAM}", {}, timeout=10.0)


async def read_the_record(bus):
    while True:
        async for _ in replay(bus):
            pass


async def follow_a_bucket(bus):
    await Watch(bus, "some", lambda *_: None, lambda: None, lambda *_: None).run()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("work", "messages"), [(ask, 1), (read_the_record, 4), (follow_a_bucket, 2)]
)
async def test_one_cancellation_ends_what_waits_for_the_bus(nats_server, make_bus, work, messages):
    writer = await make_bus([nats_server])
    await ensure_streams(writer, 1)
    await writer.jetstream().publish("ha.events.some", b"{}")
    await (await writer.jetstream().create_key_value(bucket="some")).put("key", b"value")
    for count in range(1, messages + 1):
        for turns in TURNS:
            bus = await make_bus([nats_server])
            task = asyncio.create_task(work(bus))
            async with asyncio.timeout(20.0):
                while bus.client.stats["in_msgs"] < count:  # noqa: ASYNC110 - turn by turn
                    await asyncio.sleep(0)
            for _ in range(turns):
                await asyncio.sleep(0)
            task.cancel()
            await asyncio.wait([task], timeout=5.0)
            heeded = task.cancelled()
            await end(task)
            assert heeded, f"lost {turns} turns after message {count}"


async def test_one_cancellation_ends_the_attempts_at_a_server_that_refuses(make_nats):
    (server,) = make_nats(["alpha"], extra="authorization { token: other }")
    for turns in range(2 * len(TURNS)):
        bus = Bus([server.url], name="test")
        task = asyncio.create_task(bus.connect())
        for _ in range(turns):
            await asyncio.sleep(0)
            time.sleep(0.005)  # noqa: ASYNC251 - the server's answer is there at the next turn
        task.cancel()
        await asyncio.wait([task], timeout=5.0)
        heeded = task.cancelled()
        await end(task)
        await bus.close()
        assert heeded, f"lost after {turns} turns"
