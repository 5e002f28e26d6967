"""Repairs and their undo, case by case. The crash tester adds clients and crashes at random."""

import pytest

from holdfast.storage_replication.engine import repair as repairs
from holdfast.storage_replication.engine import saved_repairs
from holdfast.storage_replication.engine.ports import Repaired
from holdfast.storage_replication.engine.primary import Primary
from holdfast.storage_replication.engine.repair import Repair
from tests.simulation.volumes.reckoning import calm
from tests.simulation.volumes.world import World
from tests.support.volume_world import done, quiet, repair

AT, BLOCK = 64 << 10, 1 << 10
GOOD, ROT, NEW = (letter * BLOCK for letter in (b"g", b"r", b"n"))
RANGE = [(AT, BLOCK)]


def rotten(name: str, members: int = 2, blocks: int = 1) -> tuple[World, Primary]:
    """A volume whose primary is `a`, with rot from AT on in one copy."""
    world, leader = quiet(members=members)
    assert done(world, leader.write, AT, GOOD * blocks, True) == 0
    world.machines[name].data.rot(AT, ROT * blocks)
    return world, leader


def held(world: World, at: int = AT) -> list[bytes]:
    """By each disk, durably."""
    return [machine.data.durable()[at : at + BLOCK] for machine in world.machines.values()]


def kept(world: World) -> list[str]:
    store = world.machines["a"].store
    return sorted(name for name in (*store.small, *store.files) if name.startswith("repair"))


def test_a_repair_from_the_damaged_copy_is_undone_and_done_again() -> None:
    world, _ = rotten("a")
    assert (repair(world, RANGE, "a").changed, held(world)) == (["b"], [ROT, ROT])
    assert (repair(world, None).changed, held(world)) == (["b"], [ROT, GOOD])
    assert "keeps no repair" in repair(world, None).problem
    assert (repair(world, RANGE, "b").changed, held(world)) == (["a"], [GOOD, GOOD])
    assert kept(world) == ["repair.1", "repair.1.data", "repair.2", "repair.2.data"]


@pytest.mark.parametrize("name", ["a", "c"])
def test_the_majority_repairs_any_copy(name: str) -> None:
    world, _ = rotten(name, members=3)
    assert (repair(world, RANGE, "").changed, held(world)) == ([name], [GOOD] * 3)


def test_the_primary_is_not_taken_against_a_majority_unless_it_is_named() -> None:
    world, _ = rotten("a", members=3)
    assert "majority of the copies contradicts a" in repair(world, RANGE, guarded=True).problem
    assert (held(world), kept(world)) == ([ROT, GOOD, GOOD], [])
    assert (repair(world, RANGE).problem, held(world)) == ("", [ROT] * 3)


def test_two_copies_that_differ_have_no_majority() -> None:
    world, _ = rotten("a")
    assert "no majority" in repair(world, RANGE, "").problem
    assert (held(world), kept(world)) == ([ROT, GOOD], [])


def test_a_block_that_the_primary_cannot_read_is_taken_from_the_other_copy() -> None:
    world, _ = rotten("a")
    world.machines["a"].data.bad.add(AT)
    assert "a cannot read" in repair(world, RANGE, "a").problem
    assert (repair(world, [(AT - BLOCK, 3 * BLOCK)], "").problem, held(world)) == ("", [GOOD] * 2)


@pytest.mark.parametrize("limit", ["reserve", "MAX_BYTES", "MAX_KEPT"])
def test_a_repair_over_a_limit_changes_nothing(limit: str, monkeypatch: pytest.MonkeyPatch) -> None:
    world, _ = rotten("b")
    if limit == "reserve":
        world.machines["a"].store.free = BLOCK
    else:
        monkeypatch.setattr(repairs if limit == "MAX_BYTES" else saved_repairs, limit, 0)
    assert repair(world, RANGE).problem
    assert (held(world), kept(world)) == ([GOOD, ROT], [])


def test_an_undo_keeps_what_was_written_since() -> None:
    world, leader = rotten("b", blocks=2)
    repair(world, [(AT, 2 * BLOCK)])
    assert done(world, leader.write, AT, NEW, True) == 0
    assert repair(world, None).skipped == 1
    assert (held(world), held(world, AT + BLOCK)) == ([NEW, NEW], [GOOD, ROT])


def test_damaged_saved_data_is_not_written_to_a_copy() -> None:
    world, _ = rotten("b")
    repair(world, RANGE)
    world.machines["a"].store.files["repair.1.data"].memory[BLOCK] ^= 1
    assert "repair.1.data is damaged" in repair(world, None).problem
    assert held(world) == [GOOD, GOOD]


def test_a_block_that_never_rests_does_not_hold_up_its_neighbours() -> None:
    world, leader = rotten("b", blocks=2)

    def write(_error: int = 0) -> None:
        leader.write(AT, NEW, False, write)

    write()
    assert repair(world, [(AT, 2 * BLOCK)]).problem == ""
    assert held(world, AT + BLOCK) == [GOOD, GOOD]


def test_after_an_interruption_the_sound_content_is_only_in_the_saved_repair() -> None:
    world, leader = rotten("a")
    results: list[Repaired] = []
    Repair(leader, results.append).begin(RANGE, "a", ["b"], guarded=False)
    while "repair.1" not in kept(world):
        world.loop.run(world.loop.now + 0.0001)
    leader.members.lose(leader.members.peers["b"], "connection lost")
    calm(world)
    world.loop.run(world.loop.now + 0.5)
    assert ([one.unfinished for one in results], held(world)) == ([True], [ROT, ROT])
    assert "--undo" in repair(world, [], "b").problem
    assert (repair(world, None).unfinished, held(world)) == (False, [ROT, GOOD])
    assert (repair(world, RANGE, "b").problem, held(world)) == ("", [GOOD, GOOD])
