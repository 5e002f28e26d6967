"""A nats-server without a majority still answers, which must not pass for a sound record."""

import asyncio

import pytest

from holdfast.bus.errors import BusError
from holdfast.bus.streams import ensure_streams
from holdfast.bus.subjects import EVENT_STREAM
from holdfast.notifier.shell.record import Record
from tests.support.buses import WITHIN, led
from tests.support.cluster import eventually

pytestmark = pytest.mark.slow


async def test_the_notifier_cannot_read_a_record_without_a_leader(nats_cluster, make_bus, tmp_path):
    survivor, *lost = nats_cluster
    bus = await make_bus([survivor])
    await ensure_streams(bus, len(nats_cluster), timeout=WITHIN)
    await led(bus, EVENT_STREAM)
    for server in lost:
        await asyncio.to_thread(server.kill)
    record = Record(bus, tmp_path / "troubles.json", dict)

    async def is_leaderless():
        try:
            await record.catch_up()
        except BusError as error:
            return error.problem == "it has no leader"
        return False

    await eventually(is_leaderless, "the record has no leader")
