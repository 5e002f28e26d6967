"""Only a store that keeps its nats-server from starting counts as damaged."""

import asyncio

import pytest

from holdfast.bus import damaged_store
from tests.support.bus_servers import Servers

VOTERS = ["alpha", "beta", "witness"]


@pytest.mark.slow
async def test_a_damaged_store_is_told_from_a_sound_one_and_refilled(tmp_path):
    servers = Servers(tmp_path, VOTERS, [])
    try:
        for place in VOTERS:
            servers.start(place)
        await servers.well()
        servers.kill("witness")
        store = damaged_store.located(tmp_path / "witness/nats.conf")
        assert not await asyncio.to_thread(damaged_store.is_damaged, store)
        (store / damaged_store.MEMBERS / "snapshots/snap.9.9").write_bytes(b"garbage" * 20)
        assert await asyncio.to_thread(damaged_store.is_damaged, store)
        assert list(damaged_store.set_aside(store).rglob("snap.9.9"))
        servers.start("witness")
        await servers.well()
    finally:
        for place in VOTERS:
            servers.kill(place)
