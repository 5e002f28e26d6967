"""A copy on a slow disk paces the writers; one that keeps stalling is tried ever more rarely."""

import pytest

from holdfast.storage_replication.engine.ports import MemberLost
from holdfast.storage_replication.engine.unflushed import Unflushed
from tests.simulation.volumes.disks import SECTOR
from tests.simulation.volumes.history import content
from tests.support.volume_world import configured, done

MIB = 1 << 20


def slow_down(world, name, seconds_a_write, monkeypatch):
    """A sync takes that long for each write before it."""
    file, dirty, busy_until = world.machines[name].data, 0, 0.0
    pwrite, sync = file.pwrite, file.sync

    def counted(offset, data):
        nonlocal dirty
        dirty += 1
        pwrite(offset, data)

    def delayed(then):
        nonlocal dirty, busy_until
        dirty, busy_until = 0, max(busy_until, world.loop.now) + dirty * seconds_a_write
        world.loop.at(busy_until - world.loop.now, lambda: sync(then))

    monkeypatch.setattr(file, "pwrite", counted)
    monkeypatch.setattr(file, "sync", delayed)


def losses(world):
    return [event for event in world.reports if isinstance(event, MemberLost)]


@pytest.mark.parametrize("slow", ["a", "b"])
def test_no_flush_has_much_before_it(slow, monkeypatch):
    world, leader = configured(unflushed=MIB, idle=1000.0, generation_every=1000.0)
    slow_down(world, slow, 0.1, monkeypatch)
    world.reports.clear()
    world.history.issue(1, 1, 64, 64)
    for _ in range(300):
        assert done(world, leader.write, 64 * SECTOR, content(1), False, within=7.0) == 0
    assert done(world, leader.flush, within=3.0) == 0
    assert losses(world) == []


def test_a_long_member_timeout_lets_writes_wait_for_a_stalled_copy(monkeypatch):
    world, leader = configured(member_timeout=25.0, idle=1000.0)
    slow_down(world, "b", 20.0, monkeypatch)
    world.reports.clear()
    world.history.issue(1, 1, 64, 64)
    assert done(world, leader.write, 64 * SECTOR, content(1), True, within=22.0) == 0
    assert losses(world) == []


def test_the_limit_follows_the_disk():
    unflushed, now, seq = Unflushed(64 * MIB), 0.0, 0
    for rate, limit in ((1000, 64), (10, 20), (1, 8), (1000, 64)):
        for _ in range(5):
            seq, size = seq + 1, unflushed.limit
            unflushed.wrote(size)
            unflushed.flushing(seq, now)
            now += size / (rate * MIB)
            unflushed.flushed(seq, now)
        assert (round(unflushed.limit / MIB), unflushed.bytes) == (limit, 0)


def test_a_copy_that_keeps_stalling_gets_longer_pauses_and_returns(monkeypatch):
    world, leader = configured(idle=1000.0)
    peer = leader.members.peers["b"]
    monkeypatch.setattr(world.machines["b"].data, "sync", lambda _done: None)
    world.reports.clear()
    world.history.issue(1, 1, 64, 64)
    assert done(world, leader.write, 64 * SECTOR, content(1), True, within=12.0) == 0
    world.loop.run(world.loop.now + 100.0)
    assert sum("no progress" in one.reason for one in losses(world)) == 3
    assert "cannot keep up, and gets a pause of 80 s" in peer.refusal
    monkeypatch.undo()
    world.loop.run(world.loop.now + 40.0)
    assert (peer.counts, peer.refusal) == (True, "")
