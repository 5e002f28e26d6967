"""One cut across two volumes of a running group, while a writer goes from one to the other."""

import asyncio
import signal
import threading

import pytest

from holdfast.local.nbd_client import NbdClient
from holdfast.wire.views import OpenViews, ViewsRequest
from tests.support.cluster import HOSTS, eventually
from tests.support.cluster_fixture import running
from tests.support.second_volume import SECOND, add_second_volume, ask, cut
from tests.support.volume_cluster import VOLUME, VolumeCluster

pytestmark = pytest.mark.chaos
AT = {VOLUME: 60 << 20, SECOND: 0}
"""Where each volume has the counter; the ledger does not write that far."""


def count(sockets, stop):
    """Each number goes to the second volume only when the first has acknowledged it."""
    with NbdClient(sockets[0], VOLUME) as first, NbdClient(sockets[1], SECOND) as second:
        number = 0
        while not stop.is_set():
            number += 1
            first.write(AT[VOLUME], number.to_bytes(8))
            second.write(AT[SECOND], number.to_bytes(8))


def counter(view):
    with NbdClient(view.socket, view.export) as client:
        return int.from_bytes(client.read(AT[view.volume], 8))


async def test_no_view_has_a_write_without_the_one_before_it(tmp_path):
    cluster, stop = VolumeCluster(tmp_path, member_timeout=15), threading.Event()
    add_second_volume(cluster.folder / "cluster.toml", "ledger", tmp_path)
    async with running(cluster):
        await cluster.in_sync()
        owner = await cluster.owner()
        sockets = cluster.socket(owner), tmp_path / f"{owner}.second"
        writer, seen = asyncio.create_task(asyncio.to_thread(count, sockets, stop)), set()
        try:
            for node in HOSTS * 30:
                reply, close = await cut(cluster, node, [VOLUME, SECOND])
                first, second = map(counter, reply.views)
                assert first - second in (0, 1), node
                seen.add(first)
                await ask(cluster, node, close)
        finally:
            stop.set()
            await writer
        assert len(seen) > 30, "the writer went on"

        refused = await ask(cluster, owner, OpenViews(id="x", volumes=[VOLUME, "y"], operator=""))
        assert ("has no copy" in refused.problem, refused.transient) == (True, False)

        reply, close = await cut(cluster, owner, [VOLUME, SECOND])
        old = cluster.send(owner, "storage_replication", signal.SIGKILL)
        await cluster.restarted(owner, "storage_replication", old)
        await cluster.healthy()

        async def found_again():
            return (await ask(cluster, owner, ViewsRequest(id=close.id))).views == reply.views

        with NbdClient(reply.views[0].socket, VOLUME), NbdClient(reply.views[1].socket, SECOND):
            await eventually(found_again, "the restarted service finds the views")
