"""A service uses its own nats-server for as long as that one passes messages on."""

import asyncio
import contextlib

import pytest

from holdfast.bus import own_server, subjects
from holdfast.bus.bus import BusError
from holdfast.bus.own_server import choose
from holdfast.local.stopping import end
from tests.support.users import authorization, bus_as
from tests.support.waiting import until

USER = "recovery@alpha"
PLACES = ["alpha", "beta", "witness"]


@pytest.mark.parametrize(
    ("links", "own", "current", "chosen"),
    [
        ("a:abw b:abw w:abw", "b", "b", "b"),
        ("a:abw b:abw w:abw", "b", "w", "b"),
        ("a:ab b:ab", "b", "b", "b"),  # a host is lost
        ("b:b", "b", "b", "b"),  # this one is cut off
        ("a:aw w:aw", "b", "b", "b"),  # the server in use takes no new connection
        ("a:aw b:b w:aw", "b", "b", "a"),
        ("a:aw b:b w:aw", "b", "w", "w"),
        ("a:aw b:bw w:abw", "b", "b", "w"),
        ("a:a b:b w:w", "b", "b", "a"),
        ("a:a b:b w:w", "a", "w", "a"),
        ("a:abwx b:abwx w:abw x:abx", "x", "x", "a"),  # x has no vote
        ("a:abwx b:abwx w:abwx x:abwx", "x", "a", "x"),
    ],
)
def test_the_server_with_the_most_links_is_chosen(links, own, current, chosen):
    heard = {server[0]: set(server[2:]) for server in links.split()}
    assert choose(heard, list("abw"), own, current) == chosen


@pytest.fixture
async def service(make_nats, tmp_path, monkeypatch):
    """Makes servers, of which each given list has routes, and a service of alpha."""
    monkeypatch.setattr(own_server, "FIRST_PAUSE", 0.01)
    monkeypatch.setattr(own_server, "LONGEST_PAUSE", 0.01)
    monkeypatch.setattr(own_server, "PROBE_WITHIN", 0.5)
    users, started = authorization([USER], tmp_path), []

    async def make(*routed, fallen_back):
        servers = [server for names in routed for server in make_nats(names, users)]

        def dial():
            return bus_as(USER, servers, tmp_path)

        if fallen_back:
            servers[0].kill()
        bus = dial()
        started.append((bus, asyncio.create_task(own_server.prefer(bus, dial, PLACES, PLACES))))
        await bus.connect()
        assert bus.client.connected_url.port == servers[fallen_back].port
        if fallen_back:
            await asyncio.to_thread(servers[0].start)
        return servers, bus

    yield make
    for bus, task in started:
        await end(task)
        await bus.close()


def uses(bus, server):
    return bus.connected and bus.client.connected_url.port == server.port


async def test_a_service_returns_to_its_own_server(service):
    servers, bus = await service(PLACES, fallen_back=True)
    await until(lambda: uses(bus, servers[0]) and not bus.unlinked, what="it has returned")


async def test_a_server_without_routes_gets_no_service(service):
    servers, bus = await service(PLACES[:1], PLACES[1:], fallen_back=True)
    await until(lambda: bus.unlinked == PLACES[1:], what="the own server was surveyed")
    assert uses(bus, servers[1])


async def test_a_service_leaves_a_server_without_routes(service):
    servers, bus = await service(PLACES[:1], PLACES[1:], fallen_back=False)
    with contextlib.suppress(BusError):
        await bus.call(subjects.lease("beta"), b"", timeout=1.0)
    await until(lambda: uses(bus, servers[1]), what="it has moved")
