"""The waiting export of a live migration: real services, data paths and an NBD client."""

import asyncio
import os
import signal
from functools import partial

import pytest

from holdfast import clock
from holdfast.bus.store import ensure_streams
from holdfast.ids import uuid7
from holdfast.nbd_protocol import Command
from holdfast.storage_replication.shell.replicated import arrival
from holdfast.structs import replace
from holdfast.wire.volumes import NodeLease
from tests.support.freezing import freeze
from tests.support.nbd_client import Client, request
from tests.support.volume_agents import BOOT, VOLUME, WITHIN, hosts
from tests.support.waiting import until

pytestmark = pytest.mark.slow

OLD, HELD = b"o" * 4096, b"h" * 4096
soon = partial(until, within=WITHIN)


@pytest.fixture
async def pair(nats_server, make_bus, tmp_path):
    """alpha serves OLD at epoch 1, and beta is in sync."""
    bus = await make_bus([nats_server])
    await ensure_streams(bus, 1)
    async with hosts(bus, tmp_path, "alpha", "beta") as made:
        await asyncio.to_thread(made["alpha"].write, 0, OLD)
        yield made["alpha"], made["beta"]


async def order(host, action, epoch, **move):
    """Why it was refused; empty if it was carried out."""
    return (await host.agent.order(replace(host.activate(epoch), action=action, **move))).error


async def arrive(target, epoch, move):
    """A client of the waiting export that has read OLD, and whose write of HELD waits."""
    await soon(lambda: (state := target.agent.supervisor.state) and state.settled)
    assert not await order(target, "receive", epoch, move=move)
    client = Client(target.place.socket, export=VOLUME.encode())
    assert client.read(0, len(OLD)) == OLD
    client.send_write(0, HELD)
    # The data path answers this out of turn, so it has taken the write.
    assert client.call(Command.BLOCK_STATUS, 0, 4096)[0] == 0
    return client


async def is_cut(client):
    with client, pytest.raises((EOFError, ConnectionError)):
        await asyncio.to_thread(client.reply)


def stored(*copies):
    return {host.disk.read_bytes()[: len(OLD)] for host in copies}


def renew(host, since):
    ends = clock.monotonic() + 600
    host.agent.lease(NodeLease(node=host.node, boot=BOOT, since=since, valid_until=ends))


async def test_the_move_promotes_behind_the_connection_after_a_restart_of_the_service(pair):
    alpha, beta = pair
    move = uuid7()
    with await arrive(beta, 1, move) as client:
        with Client(alpha.place.socket, export=VOLUME.encode()) as source:
            assert source.size == client.size
        socket = beta.place.socket.stat().st_ino
        await beta.stop()
        beta.start()
        assert not await order(beta, "receive", 1, move=move), "a repetition"
        assert not await order(alpha, "release", 1, move=move)
        assert not await order(alpha, "release", 1, move=move), "a repetition at once"
        assert stored(alpha, beta) == {OLD}

        assert not await order(beta, "activate", 2, move=move)
        assert beta.agent.supervisor.state.role == "primary"
        assert not await order(beta, "activate", 2, move=move), "a repetition at once"
        assert await asyncio.to_thread(client.reply) == 0
        assert not beta.agent.arrivals.lost
        assert not await order(beta, "discard", 1), "late"
        assert client.flush() == 0
        assert client.read(0, len(HELD)) == HELD
    assert stored(alpha, beta) == {HELD}
    assert beta.place.socket.stat().st_ino == socket, "so it keeps the owner that QEMU needs"
    await beta.counts("alpha", "beta")
    assert beta.record.members["alpha"].in_step == ""
    changes = [one.data.change for one in beta.events if hasattr(one.data, "change")]
    assert changes == ["promoted"], "the former primary never left the in-sync set"


async def test_all_else_cuts_the_connection_and_drops_its_writes(pair):
    alpha, beta = pair
    move = uuid7()
    assert "no standby" in await order(alpha, "receive", 1, move=move)
    assert "no standby" in await order(beta, "receive", 7, move=move)
    for action in ("discard", "release"):
        client = await arrive(beta, 1, move)
        assert not await order(beta, action, 1)
        assert not beta.place.socket.exists()
        assert not beta.agent.arrivals.lost
        await is_cut(client)

    client = await arrive(beta, 1, move)
    renew(beta, since=2.0)
    await is_cut(client)
    await soon(lambda: beta.agent.arrivals.lost == move)

    client = await arrive(beta, 1, move)
    await alpha.lead(2)
    await is_cut(client)

    await soon(lambda: beta.record.epoch == beta.agent.supervisor.state.epoch == 2)
    earlier = await arrive(beta, 2, uuid7())
    client = await arrive(beta, 2, move)
    await is_cut(earlier)
    assert not await order(alpha, "release", 2)
    assert "lost its connection" in await order(beta, "activate", 3, move=uuid7())
    await beta.lead(3)
    await is_cut(client)
    await beta.counts("alpha", "beta")
    assert stored(alpha, beta) == {OLD}


@pytest.mark.chaos
async def test_an_export_that_dies_with_its_data_path_is_reported(pair):
    _, beta = pair
    move = uuid7()
    client = await arrive(beta, 1, move)
    os.kill(beta.agent.supervisor.state.pid, signal.SIGKILL)
    await is_cut(client)
    await soon(lambda: beta.agent.arrivals.lost == move)
    assert not await order(beta, "discard", 1)
    assert not beta.agent.arrivals.lost


@pytest.mark.chaos
async def test_the_end_of_the_lease_cuts_the_connection(pair, monkeypatch):
    _, beta = pair
    monkeypatch.setattr(arrival, "LEASE_WITHIN", 0.2)
    client = await arrive(beta, 1, uuid7())
    await beta.stop()
    beta.start(lease=-1.0)
    await is_cut(client)
    assert "holds no lease" in await order(beta, "receive", 1, move=uuid7())


@pytest.mark.chaos
async def test_a_copy_that_was_left_out_cuts_the_connection_without_its_service(pair):
    alpha, beta = pair
    move = uuid7()
    client = await arrive(beta, 1, move)
    client.sock.sendall(request(Command.READ, 8192, 512))
    await beta.stop()
    freeze(beta.data_path)
    try:
        await asyncio.to_thread(alpha.write, 8192, b"new")
    finally:
        os.kill(beta.data_path, signal.SIGCONT)
    await is_cut(client)
    beta.start()
    await alpha.counts("alpha", "beta")
    assert not await order(alpha, "release", 1)
    assert "lost its connection" in await order(beta, "activate", 2, move=move)
    assert stored(alpha, beta) == {OLD}
