"""Copies catch up while the volume is not in use, and after they were restored from a snapshot."""

import asyncio

import pytest

from holdfast import clock
from holdfast.bus.errors import BusTimeout
from holdfast.bus.store import ensure_streams
from holdfast.events.system import OperatorRequest
from holdfast.storage_replication.core.pulse import pulse
from holdfast.structs import replace
from holdfast.volumes import VolumeStore
from tests.support.disks import Snapshot
from tests.support.volume_agents import WITHIN, hosts
from tests.support.waiting import until

pytestmark = pytest.mark.slow

MIB = 1 << 20


async def release(host):
    answer = await host.agent.order(replace(host.activate(host.record.epoch), action="release"))
    assert answer.ok, answer.error


async def write_without(primary, *absent):
    for host in absent:
        await host.end()
    await asyncio.to_thread(primary.write, 5 * MIB, b"missed" * 1000)


async def at_rest(*members):
    """All are in sync, nobody leads, and the record has every generation."""

    def so():
        for host in members:
            state, record = host.agent.supervisor.state, host.agent.record
            if state is None or record is None or state.leads or state.connected:
                return False
            known = record.members[host.node]
            if host.node not in record.in_sync or state.stale or known.stale:
                return False
            if known.generation != state.generation:
                return False
        return True

    await until(so, within=WITHIN, what="all copies are in sync and idle")
    assert len({host.disk.read_bytes() for host in members}) == 1


def shown(host):
    return pulse(host.place, host.agent.record, host.agent.supervisor.state, "", clock.read())


async def restored(alpha, beta, victim):
    """The victim returns without an acknowledged write, and no data path has seen it before."""
    await release(alpha)
    await at_rest(alpha, beta)
    snapshot = Snapshot(victim.folder.with_suffix(".snapshot"), victim.disk, victim.folder)
    generation = victim.agent.supervisor.state.generation
    await alpha.lead(1)
    await alpha.counts("alpha", "beta")
    await asyncio.to_thread(alpha.write, 9 * MIB, b"later" * 1000)
    await release(alpha)
    await until(
        lambda: alpha.record.members[victim.node].generation > generation,
        within=WITHIN,
        what="the record has a later generation",
    )
    await at_rest(alpha, beta)
    for host in (alpha, beta):
        await host.end()
    snapshot.restore()
    victim.start()
    await until(lambda: shown(victim).stale, within=WITHIN, what="the restored copy is noticed")


async def test_a_restored_standby_is_not_promoted_and_catches_up_while_the_group_is_stopped(two):
    alpha, beta = two
    await restored(alpha, beta, beta)
    assert shown(beta).standing == "behind"
    refused = await beta.agent.order(beta.activate(2))
    assert not refused.ok
    assert "may lack acknowledged writes; alpha has them all" in refused.error
    alpha.start()
    await until(lambda: b"later" in beta.disk.read_bytes(), within=WITHIN, what="its resync")
    await at_rest(alpha, beta)
    assert not alpha.place.socket.exists(), "no client was served"
    await beta.lead(3)
    await beta.counts("alpha", "beta")


@pytest.mark.chaos
async def test_a_restored_primary_overwrites_nothing(two):
    alpha, beta = two
    await restored(alpha, beta, alpha)
    for epoch in (1, 2):
        assert not (await alpha.agent.order(alpha.activate(epoch))).ok
    beta.start()
    await beta.lead(3)
    await beta.counts("alpha", "beta")
    await release(beta)
    await at_rest(alpha, beta)
    assert b"later" in alpha.disk.read_bytes()


@pytest.mark.chaos
async def test_a_restored_copy_serves_once_an_operator_accepts_the_loss(two):
    alpha, beta = two
    await restored(alpha, beta, beta)
    await beta.accept_loss()
    await beta.lead(2)
    await asyncio.to_thread(beta.write, 0, b"from now on")
    alpha.start()
    await beta.counts("alpha", "beta")
    await release(beta)
    await at_rest(alpha, beta)
    assert b"later" not in alpha.disk.read_bytes()


@pytest.mark.chaos
@pytest.mark.parametrize("mode", ["sync", "async"])
async def test_copies_that_missed_writes_catch_up_as_they_return(
    nats_cluster, make_bus, tmp_path, mode
):
    bus = await make_bus(nats_cluster)
    await ensure_streams(bus, len(bus.servers))
    async with hosts(bus, tmp_path, "alpha", "beta", "gamma", mode=mode) as made:
        alpha, beta, gamma = made.values()
        await write_without(alpha, beta, gamma)
        await release(alpha)
        assert alpha.record.in_sync == ["alpha"]
        before = len(alpha.events)
        beta.start()
        await at_rest(alpha, beta)
        gamma.start()
        await at_rest(alpha, beta, gamma)
        assert not any(isinstance(one.data, OperatorRequest) for one in alpha.events[before:])
        await gamma.lead(2)


@pytest.mark.chaos
async def test_members_change_although_each_write_of_the_record_takes_two_seconds(two, monkeypatch):
    alpha, beta = two
    write, on_their_way = VolumeStore.compare_and_set, []

    async def late(store, record, revision, owes):
        await asyncio.sleep(2.0)
        return await write(store, record, revision, timeout=WITHIN, owes=owes)

    async def slow(store, record, revision, *, timeout, owes):
        on_their_way.append(task := asyncio.create_task(late(store, record, revision, owes)))
        if not (await asyncio.wait({task}, timeout=timeout))[0]:
            raise BusTimeout("no answer in time", place="test", cure="again")
        return task.result()

    monkeypatch.setattr(VolumeStore, "compare_and_set", slow)
    await write_without(alpha, beta)
    assert alpha.record.in_sync == ["alpha"]
    beta.start()
    await alpha.counts("alpha", "beta")
    monkeypatch.undo()
    await asyncio.gather(*on_their_way, return_exceptions=True)


async def test_a_stopped_volume_catches_up_without_its_last_primary(
    nats_cluster, make_bus, tmp_path
):
    bus = await make_bus(nats_cluster)
    await ensure_streams(bus, len(bus.servers))
    async with hosts(bus, tmp_path, "alpha", "beta", "gamma") as made:
        alpha, beta, gamma = made.values()
        await write_without(alpha, gamma)
        await release(alpha)
        await until(lambda: beta.record.released, within=WITHIN, what="the release is recorded")
        await alpha.end()
        gamma.start()
        await at_rest(beta, gamma)
        await gamma.lead(beta.record.epoch + 1)
        assert not gamma.record.released
