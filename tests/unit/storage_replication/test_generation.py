"""A copy that was restored from a snapshot is found out, and a sound one never is."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from holdfast.storage_replication.disk import generation, superblock
from holdfast.storage_replication.engine.promotion import Promotion, PromotionRefused
from tests.simulation.volumes import snapshots
from tests.support.volume_world import configured, done


def aged(name):
    """A snapshot of one machine, and flushed writes after it whose extents have expired."""
    world, leader = configured(generation_every=0.3, idle=0.3)
    assert done(world, leader.write, 0, b"o" * leader.size, True) == 0
    world.loop.run(world.loop.now + 2.0)
    snapshot = snapshots.take(world.machines[name])
    assert done(world, leader.write, 0, b"n" * leader.size, True, within=3.0) == 0
    world.loop.run(world.loop.now + 2.0)
    return world, leader, snapshot


@pytest.mark.parametrize("whole", [False, True])
def test_a_restored_standby_is_compared_in_full(whole):
    """The record knows no generation here: the samples find the data, the primary the host."""
    world, leader, snapshot = aged("b")
    b = world.machines["b"]
    snapshots.restore(b, snapshot, whole=whole)
    world.loop.run(world.loop.now + 8.0)
    assert world.service.record.in_sync == ["a", "b"]
    assert b.data.memory == b"n" * leader.size
    assert not b.disk.superblock.stale
    assert b.disk.generation.number >= leader.members.peers["b"].generation > 0


@pytest.mark.parametrize("whole", [False, True])
def test_a_restored_primary_is_not_promoted_without_an_accepted_loss(whole):
    world, _, snapshot = aged("a")
    a = world.machines["a"]
    snapshots.remember(world)
    snapshots.restore(a, snapshot, whole=whole)
    world.loop.run(world.loop.now + 3.0)
    assert world.leader is None
    with pytest.raises(PromotionRefused, match="gone back in time"):
        a.lead(Promotion(2, True, 1, {}), world.settings)
    a.lead(Promotion(2, False, 0, {}, accept_loss=True), world.settings)
    assert not a.disk.superblock.stale


def test_an_orderly_stop_leaves_no_window():
    world, leader = configured(generation_every=3600.0)
    before = [machine.disk.generation.number for machine in world.machines.values()]
    assert done(world, leader.write, 0, b"n" * leader.size, False) == 0
    assert done(world, leader.drain) == 0
    assert done(world, leader.checkpoints.finish) == 0
    for machine, number in zip(world.machines.values(), before, strict=True):
        assert machine.disk.generation.number > number
        machine.data.memory[:] = bytes(leader.size)
        assert not machine.disk.generation.matches()


def test_an_idle_volume_keeps_its_generation():
    world, _, _ = aged("b")
    before = [machine.disk.generation.number for machine in world.machines.values()]
    world.loop.run(world.loop.now + 10.0)
    assert [machine.disk.generation.number for machine in world.machines.values()] == before


def test_a_superblock_that_was_stored_without_samples_is_no_evidence():
    world, leader, _ = aged("b")
    b = world.machines["b"]
    world.cuts.add(frozenset("ab"))
    b.die(False)
    superblock.save(b.store, replace(superblock.load(b.store, "b"), sampled=False))
    b.data.restore(b"e" * leader.size)
    world.loop.run(world.loop.now + 3.0)
    assert (b.disk.superblock.stale, b.disk.superblock.sampled) == (False, True)
    assert b.disk.generation.matches()


numbers = st.integers(0, (1 << 64) - 1)


@settings(max_examples=100, derandomize=True, deadline=None)
@given(numbers, st.dictionaries(numbers, numbers, max_size=24), st.integers(0, 8 * 512 - 1))
def test_the_file_is_read_as_written_and_damage_makes_it_generation_0(number, samples, bit):
    raw = bytearray(generation._pack(number, samples))
    assert len(raw) == generation.SIZE
    assert generation._unpack(bytes(raw)) == (number, samples)
    raw[bit // 8] ^= 1 << bit % 8
    assert generation._unpack(bytes(raw)) == (0, {})
