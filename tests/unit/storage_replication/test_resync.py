"""What a resync asks for, sends and keeps, and what holes and zeroes cost it."""

from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.storage_replication.disk.bitmap import PAGE, Bitmap, pages_for
from holdfast.storage_replication.disk.undo import UndoLog
from holdfast.storage_replication.engine.digests import digests
from holdfast.storage_replication.engine.ports import FallbackLost, ResyncDone
from holdfast.storage_replication.engine.resync import Resync
from tests.simulation.volumes.disks import Loop, Power, SimFile
from tests.simulation.volumes.machine import GEOMETRY
from tests.support.volume_world import done, quiet

CHUNK, BLOCK, SEED = GEOMETRY.chunk, GEOMETRY.block, 7


def bitmap(count):
    bits = Bitmap(SimFile(Power(Loop(1)), pages_for(count) * PAGE), count, "x")
    bits.fill(False)
    return bits


def resync_of(content):
    """All of a file is marked."""
    file = SimFile(Power(Loop(1)), len(content))
    file.restore(content)
    dirty = bitmap(len(content) // CHUNK)
    dirty.fill(True)
    resync = Resync(dirty, file, GEOMETRY, len(content), SEED)
    resync.piece = 2 * CHUNK
    return resync, dirty


def test_no_more_is_asked_for_than_the_window_and_the_budget_allow():
    resync, _ = resync_of(b"x" * 16 * CHUNK)
    assert resync.next(3, False) is None
    asked = [resync.next(3, True) for _ in range(3)]
    assert asked == [(0, CHUNK, False), (CHUNK, 2 * CHUNK, False), None]
    assert resync.next(4, True) is not None


def test_a_chunk_stays_marked_until_it_is_compared_and_flushed():
    content = b"x" * 4 * CHUNK
    resync, dirty = resync_of(content)
    assert resync.skips(0, 3)
    first, second = resync.next(8, True), resync.next(8, True)
    assert not resync.skips(0, 0)
    assert resync.answer(second.offset, digests(content[: second.length], BLOCK, SEED)) == []
    resync.checkpoint(1)
    resync.flushed(1)
    assert list(dirty) == [0, 1, 2, 3]
    theirs = digests(b"y" * BLOCK + content[BLOCK:CHUNK], BLOCK, SEED)
    assert resync.answer(first.offset, theirs) == [(0, b"x" * BLOCK)]
    assert resync.answer(first.offset, theirs) is None
    resync.checkpoint(2)
    resync.flushed(1)
    assert list(dirty) == [0, 1, 2, 3]
    resync.flushed(2)
    assert list(dirty) == [3]
    assert not resync.exhausted


def test_a_hole_on_both_takes_one_question():
    resync, _ = resync_of(bytes(64 * CHUNK))
    assert resync.next(1, True) == (0, 64 * CHUNK, True)
    assert resync.answer_hole(0, 64 * CHUNK)
    assert resync.exhausted
    assert resync.progress.done == 64 * CHUNK


def test_data_of_the_member_in_a_hole_is_compared():
    resync, _ = resync_of(bytes(64 * CHUNK))
    resync.next(1, True)
    assert resync.answer_hole(0, 10 * CHUNK + BLOCK)
    assert resync.next(8, True) == (10 * CHUNK, 2 * CHUNK, False)
    assert resync.next(8, True) == (12 * CHUNK, 52 * CHUNK, True)


def away():
    world, leader = quiet()
    assert done(world, leader.write, 0, b"o" * leader.size, True) == 0
    world.cuts.add(frozenset("ab"))
    world.loop.run(world.loop.now + 2.0)
    assert world.service.record.in_sync == ["a"]
    return world, leader


def back(world):
    world.reports.clear()
    world.cuts.clear()
    world.loop.run(world.loop.now + 5.0)
    assert world.service.record.in_sync == ["a", "b"]
    assert world.machines["a"].data.memory == world.machines["b"].data.memory


def test_zeroes_are_not_sent_as_data():
    world, leader = away()
    assert done(world, leader.zero, 0, leader.size, True, False) == 0
    back(world)
    assert [event.bytes for event in world.reports if isinstance(event, ResyncDone)] == [0]


def test_the_undo_log_gives_way_to_the_reserve_of_its_disk():
    world, leader = away()
    assert done(world, leader.write, 0, b"n" * CHUNK, False) == 0
    world.machines["b"].store.free = CHUNK
    back(world)
    assert FallbackLost() in world.reports


def test_zeroes_in_an_undo_log_take_a_header_for_each_run():
    loop = Loop(1)
    file = SimFile(Power(loop), 8 * (CHUNK + 512))
    old = {**dict.fromkeys(range(1000, 3000), b""), 5: b"o" * CHUNK, 7: b""}
    UndoLog(file, 1, GEOMETRY).save(old, lambda error: None)
    loop.run(1.0)
    opened = UndoLog(file, 1, GEOMETRY)
    assert not opened.rotten
    assert dict(opened.entries()) == old
    assert opened.saved == old.keys()
    assert file.size - file.memory.count(0) < CHUNK + 200


ranges = st.tuples(st.booleans(), st.integers(0, 8999), st.integers(0, 4500))


@settings(max_examples=60, derandomize=True, deadline=None)
@given(st.lists(ranges, max_size=8))
def test_ranges_of_a_bitmap_are_those_of_a_set_also_on_disk(changes):
    bits, expected = bitmap(9000), set()
    bits.save(lambda error: None)
    for value, first, more in changes:
        last = min(first + more, 8999)
        (bits.set_range if value else bits.clear_range)(first, last)
        (expected.update if value else expected.difference_update)(range(first, last + 1))
        run = next((n for n in range(50) if last + n not in expected), 50)
        assert bits.run(last, 50) == run
    assert (set(bits), bits.total()) == (expected, len(expected))
    bits.save(lambda error: None)
    bits.load()
    assert (set(bits), bits.total(), bits.damaged) == (expected, len(expected), 0)
