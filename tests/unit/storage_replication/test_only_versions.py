"""A resync overwrites only what it can explain. The crash tester adds crashes at random."""

import asyncio

import pytest

from holdfast.errors import HoldfastError
from holdfast.storage_replication.blocks.smallfile import FolderStore, SmallFile
from holdfast.storage_replication.disk.superblock import Geometry
from holdfast.storage_replication.disk.undo import KEPT, NAME, UndoLog
from holdfast.storage_replication.engine import disputed
from holdfast.storage_replication.kept import unpack
from tests.simulation.volumes.only_versions import kept
from tests.simulation.volumes.reckoning import calm
from tests.simulation.volumes.world import World
from tests.support.volume_world import done, quiet, repair
from tests.unit.storage_replication.test_repair import AT, BLOCK, GOOD, NEW, RANGE, ROT, held


def run(world, seconds):
    world.loop.run(world.loop.now + seconds)


def verified(name):
    """Two blocks have rotted on that copy, and a verify has found them."""
    world, leader = quiet()
    assert done(world, leader.write, AT - BLOCK, GOOD * 3, True) == 0  # the sample is the first
    world.machines[name].data.rot(AT, ROT * 2)
    leader.upkeep.verify("b")
    run(world, 2)
    world.differs = True
    return world, leader


def miss_a_write(world, leader):
    world.machines["b"].die(True)
    assert done(world, leader.write, AT + BLOCK, NEW, True, within=5) == 0
    calm(world)
    run(world, 1)


def test_a_known_difference_is_left_to_the_repair_unless_a_client_has_written_there():
    world, leader = verified("a")
    miss_a_write(world, leader)
    assert (held(world), held(world, AT + BLOCK)) == ([ROT, GOOD], [NEW, NEW])
    assert not list(kept(world.machines["b"]))
    assert (repair(world, RANGE, "b").problem, held(world)) == ("", [GOOD, GOOD])


def test_a_damaged_copy_that_takes_over_spares_the_sound_one():
    world, leader = verified("b")
    assert done(world, leader.write, AT + BLOCK, NEW, True) == 0
    world.machines["a"].die(True)
    calm(world)
    assert (world.service.record.primary, held(world)) == ("b", [GOOD, ROT])


def test_differences_that_are_too_many_to_remember_are_kept(monkeypatch):
    monkeypatch.setattr(disputed, "MOST", 1)
    world, leader = verified("a")
    miss_a_write(world, leader)
    assert (AT, GOOD) in kept(world.machines["b"])


def test_without_room_a_copy_that_was_used_by_hand_waits_unchanged():
    world, leader = quiet()
    run(world, 1)
    standby = world.machines["b"]
    standby.die(True)
    standby.restored, standby.store.free = True, 0
    work = b"w" * standby.data.size
    standby.data.restore(work)
    run(world, 10)
    assert standby.data.durable() == work
    assert "no room to keep" in leader.members.peers["b"].refusal
    assert done(world, leader.write, AT, NEW, True) == 0
    standby.store.free = 1 << 30
    calm(world)
    run(world, 1)
    assert b"".join(data for _, data in kept(standby)) == work
    miss_a_write(world, leader)
    assert [name for name in standby.store.files if name.startswith(KEPT)] == ["kept.1"]


def test_writes_whose_loss_was_accepted_are_kept():
    world, leader = quiet()
    world.cuts.add(frozenset("ab"))
    assert done(world, leader.write, AT, NEW, True, within=5) == 0
    world.machines["a"].die(True)
    world.decider._hand_over(world.machines["b"], True, True)
    calm(world)
    run(world, 1)
    assert NEW not in held(world)
    assert (AT, NEW) in kept(world.machines["a"])


def test_a_new_copy_has_no_way_back_to_what_its_disk_held():
    world = World(1)
    new, states = world.machines["b"], set()
    while world.loop.now < 3:
        run(world, 0.001)
        if new.disk is not None:
            states.add((new.disk.superblock.resyncing, new.disk.superblock.fallback))
    assert states == {(False, False), (True, False)}


async def test_kept_blocks_are_written_into_an_image(tmp_path):
    store, chunk, image = FolderStore(tmp_path, SmallFile), Geometry().chunk, tmp_path / "image"
    for letter in (b"1", b"2"):
        saved = asyncio.get_running_loop().create_future()
        log = UndoLog(store.open(NAME, 1 << 20), 7, Geometry())
        log.save({0: b"", 2: letter * chunk}, saved.set_result)
        assert await saved == 0
        store.set_aside(NAME, KEPT)
    image.write_bytes(b"x" * chunk)
    for source, problem in ((image, "no blocks"), (tmp_path / "kept.1", "too small")):
        with pytest.raises(HoldfastError, match=problem):
            await unpack(source, image)
    assert image.read_bytes() == b"x" * chunk
    image.write_bytes(b"x" * 3 * chunk)
    await unpack(tmp_path / "kept.1", image)
    assert image.read_bytes() == bytes(chunk) + b"x" * chunk + b"1" * chunk
