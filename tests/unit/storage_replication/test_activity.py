"""When extents become active and inactive, and how much is compared after a fault."""

from holdfast.storage_replication.engine.ports import ResyncStarted
from tests.simulation.volumes.machine import GEOMETRY
from tests.support.volume_world import configured, done

EXTENT = GEOMETRY.extent


def active(world):
    """On the disk of each member."""
    found = []
    for machine in world.machines.values():
        bits = machine.disk._bitmap("activity", machine.disk.activity.bits.count)
        bits.load()
        found.append(list(bits))
    return found


def warm(**settings):
    """All four extents are active."""
    world, leader = configured(**{"hot_extents": 64, "idle": 60.0, "in_place": 1 << 20} | settings)
    assert done(world, leader.write, 0, b"x" * leader.size, True) == 0
    world.loop.run(world.loop.now + 1.0)
    world.reports.clear()
    assert active(world) == [[0, 1, 2, 3]] * 2
    return world, leader


def started(world):
    return [(e.bytes, e.in_place) for e in world.reports if isinstance(e, ResyncStarted)]


def test_an_extent_expires_while_others_are_written():
    world, leader = warm(idle=10.0)
    for second in range(22):
        assert done(world, leader.write, 0, b"y" * 512, False) == 0
        world.loop.run(world.loop.now + 1.0)
        assert second > 7 or active(world) == [[0, 1, 2, 3]] * 2
    assert active(world) == [[0]] * 2
    world.loop.run(world.loop.now + 21.0)
    assert active(world) == [[], []]


def test_an_orderly_stop_leaves_nothing_to_compare():
    world, leader = warm()
    assert done(world, leader.drain) == 0
    assert done(world, leader.checkpoints.finish) == 0
    assert active(world) == [[], []]


def test_neighbours_become_active_only_while_misses_are_frequent():
    world, leader = warm(neighbours=2)
    assert done(world, leader.checkpoints.finish) == 0
    assert done(world, leader.write, EXTENT, b"y" * 512, False) == 0
    assert active(world) == [[1]] * 2
    leader.stream.misses = 100
    assert done(world, leader.write, 3 * EXTENT, b"y" * 512, False) == 0
    assert active(world) == [[1, 2, 3]] * 2


def test_a_miss_syncs_both_logs_at_the_same_time():
    world, leader = warm()
    assert done(world, leader.checkpoints.finish) == 0
    own, held = leader.disk.activity.bits._file, []
    own.sync = held.append
    leader.write(EXTENT, b"y" * 512, False, lambda error: None)
    world.loop.run(world.loop.now + 0.2)
    assert held
    assert list(world.machines["b"].disk.activity.active) == [1]


def test_after_a_broken_link_only_the_latest_writes_are_compared():
    world, leader = warm()
    assert done(world, leader.write, EXTENT, b"y" * 512, False) == 0
    leader.members.peers["b"].link.other.close()
    world.loop.run(world.loop.now + 2.0)
    assert [size for size, _ in started(world)] == [EXTENT]


def test_after_a_restart_of_a_member_all_of_its_log_is_compared():
    world, _ = warm()
    world.machines["b"].die(True)
    world.loop.run(world.loop.now + 4.0)
    assert started(world) == [(4 * EXTENT, False)]


def test_clients_do_not_wait_for_a_large_comparison():
    for limit, in_place in ((4 * EXTENT, True), (3 * EXTENT, False)):
        world, _ = warm(in_place=limit)
        world.promote(world.machines["a"])
        world.loop.run(world.loop.now + 3.0)
        assert started(world) == [(4 * EXTENT, in_place)]
        assert world.service.record.in_sync == ["a", "b"]
