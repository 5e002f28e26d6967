"""A service that has fallen back to another nats-server returns to its own, if that has routes."""

import asyncio

import pytest

from holdfast.bus import own_server
from holdfast.local.stopping import end
from tests.support.users import authorization, bus_as
from tests.support.waiting import until

USER = "recovery@alpha"


@pytest.fixture
async def fallen_back(make_nats, tmp_path, monkeypatch):
    """Returns the two servers, the service's bus on the second one, and each probe."""
    monkeypatch.setattr(own_server, "FIRST_PAUSE", 0.01)
    monkeypatch.setattr(own_server, "LONGEST_PAUSE", 0.01)
    users, probes = authorization([USER], tmp_path), []

    async def make(*, routed):
        if routed:
            servers = make_nats(["alpha", "beta"], users)
        else:
            servers = [*make_nats(["alpha"], users), *make_nats(["beta"], users)]

        def dial():
            probes.append(bus_as(USER, servers, tmp_path))
            return probes[-1]

        servers[0].kill()
        bus = bus_as(USER, servers, tmp_path)
        started.append((bus, asyncio.create_task(own_server.prefer(bus, dial))))
        await bus.connect()
        assert bus.client.connected_url.port == servers[1].port
        await asyncio.to_thread(servers[0].start)
        return servers, bus, probes

    started = []
    yield make
    for bus, task in started:
        await end(task)
        await bus.close()


async def test_a_service_returns_to_its_own_server(fallen_back):
    (own, _), bus, _ = await fallen_back(routed=True)

    def returned():
        return bus.connected and bus.client.connected_url.port == own.port

    await until(returned, within=60, what="it has returned")


async def test_a_server_without_routes_gets_no_service(fallen_back):
    (_, other), bus, probes = await fallen_back(routed=False)

    def in_vain():
        return any(one.client.stats["out_msgs"] for one in probes[:-1])

    await until(in_vain, within=60, what="a probe has entered the own server, and has ended")
    assert bus.client.connected_url.port == other.port
