"""Views through the services of two members, with real data paths and a real record."""

import asyncio
import os
from pathlib import Path
from random import Random

import pytest

from holdfast.bus.store import ensure_streams
from holdfast.local.nbd_client import NbdClient
from holdfast.storage_replication.shell.replicated.views import Views
from holdfast.structs import replace
from holdfast.wire.views import CloseViews, OpenViews, ViewsRequest
from tests.support.view_content import data_of
from tests.support.volume_agents import SIZE, VOLUME, WITHIN, hosts
from tests.support.waiting import until

pytestmark = pytest.mark.slow

MIB = 1 << 20
OLD = Random(1).randbytes(MIB)


async def ask(host, request):
    views = Views(host.node, {VOLUME: host.agent}, host.agent.reports)
    return await views.asked(request)


async def opened(host, name, **more):
    reply = await ask(host, OpenViews(id=name, volumes=[VOLUME], operator="ana", **more))
    assert not reply.problem, reply
    return reply.views[0]


def content(view):
    with NbdClient(view.socket, view.export) as client:
        return data_of(client)


def change(socket):
    with NbdClient(socket, VOLUME) as client:
        client.write(5, b"new" * 50_000)
        client.zero(MIB // 2, 2 * MIB)
        client.write(9 * MIB, b"into a hole")
        client.flush()


async def test_views_keep_their_moment_while_the_volume_goes_on(nats_server, make_bus, tmp_path):
    bus = await make_bus([nats_server])
    await ensure_streams(bus, 1)
    async with hosts(bus, tmp_path, "a", "b") as made:
        a, b = made["a"], made["b"]
        await asyncio.to_thread(a.write, 0, OLD)
        expected = {0: OLD}
        standby, primary = await opened(b, "export"), await opened(a, "export")
        assert await opened(b, "export") == standby
        assert (standby.size, standby.epoch, standby.uuid) == (SIZE, 1, b.record.uuid)
        socket, own = Path(standby.socket), a.place.socket
        assert socket.parent == b.place.socket.parent
        assert os.stat(socket).st_mode == os.stat(own).st_mode
        assert b.events[-1].data.request == "open_views"

        await asyncio.to_thread(change, own)
        assert await asyncio.to_thread(content, primary) == expected
        with pytest.raises(PermissionError):
            await asyncio.to_thread(change, standby.socket)

        assert (await a.agent.order(replace(a.activate(1), action="release"))).ok
        stopped = await opened(b, "rehearsal", writable=True, linger=2.0)
        with NbdClient(stopped.socket, VOLUME) as client:
            client.write(3, b"only here")
            await b.lead(2)
            await asyncio.to_thread(b.write, 0, b"taken over")
            assert client.read(0, 14) == OLD[:3] + b"only here" + b"ew"
        assert await asyncio.to_thread(content, standby) == expected
        (state,) = (await ask(b, ViewsRequest(id="export"))).views
        assert (state.read, state.written, state.broken) == (MIB, 0, "")
        await b.counts("a", "b")
        assert a.disk.read_bytes() == b.disk.read_bytes()
        assert b"only here" not in b.disk.read_bytes()

        with NbdClient(standby.socket, VOLUME) as client:
            assert not (await ask(b, CloseViews(id="export", operator="ana"))).views
            with pytest.raises(ConnectionError):
                client.read(0, 1)
        assert not os.access(socket, os.F_OK)
        await until(lambda: not os.access(stopped.socket, os.F_OK), within=WITHIN, what="it ends")
