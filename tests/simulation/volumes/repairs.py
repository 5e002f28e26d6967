"""A copy rots; an operator repairs and undoes beside clients, while machines and links fail.

No acknowledged write may be lost by that, an undo brings back what each copy held, and the sound
content can be restored in the end.
"""

from random import Random

from holdfast.storage_replication.core.differences import merged
from holdfast.storage_replication.engine import saved_repairs
from holdfast.storage_replication.engine.ports import Differences, Repaired
from holdfast.storage_replication.engine.repair import Repair
from tests.simulation.volumes import only_versions
from tests.simulation.volumes.disks import SECTOR
from tests.simulation.volumes.history import rotten
from tests.simulation.volumes.machine import GEOMETRY, Machine
from tests.simulation.volumes.reckoning import calm, settle
from tests.simulation.volumes.world import World

BLOCK = GEOMETRY.block


def play(world: World, random: Random) -> None:
    """The whole story. Raises Violation."""
    world.service.trouble = world.sound = False
    world.loop.run(1.0)
    world.client.busy = False
    settle(world)
    home = world.machines[str(world.service.record.primary)]
    damaged = random.choice(world.members)
    sound = random.choice([machine.name for machine in world.members if machine is not damaged])
    _rot(world, damaged, random)
    before = {machine.name: bytes(machine.data.memory) for machine in world.members}
    writes = [len(sector.writes) for sector in world.history.sectors]

    def unwritten(data: bytes | bytearray) -> list[tuple[int, bytes]]:
        """The blocks of a copy to which no client has sent a write since it rotted."""
        now = [len(sector.writes) for sector in world.history.sectors]
        step = BLOCK // SECTOR
        same = (i for i in range(0, len(now), step) if now[i : i + step] == writes[i : i + step])
        return [(index * SECTOR, bytes(data[index * SECTOR :][:BLOCK])) for index in same]

    ranges = _verify(world)
    world.differs = bool(ranges)
    sources = [sound, damaged.name, *([""] if len(world.members) > 2 else [])]
    _in_trouble(world, random, home, ranges, random.choice(sources))
    if saved_repairs.latest(home.store) is None:
        world.count("resync before a repair")
        only_versions.require(world, [one for data in before.values() for one in unwritten(data)])
        return
    world.count("repair saved")
    if random.random() < 0.5:
        _in_trouble(world, random, home, None, "")
    if saved_repairs.latest(home.store) is not None:
        _succeed(world, None, "")
        world.count("undo")
        for machine in world.members:
            restored = unwritten(machine.data.memory) == unwritten(before[machine.name])
            world.check(restored, f"the undo has not restored {machine.name}")
        _succeed(world, _verify(world), sound)
        repaired = unwritten(damaged.data.memory) == unwritten(before[sound])
        world.check(repaired, f"{damaged.name} is not repaired")
    _succeed(world, _verify(world), sound)
    settle(world)


def _rot(world: World, machine: Machine, random: Random) -> None:
    """Not where the copy has a sample: it would count as restored, and be resynced."""
    assert machine.disk is not None
    world.history.rot = True
    for _ in range(random.choice((1, 8, 30))):
        first = random.randrange(machine.data.size // SECTOR // random.choice((1, 4)))
        for at in range(first * SECTOR, machine.data.size, SECTOR)[: random.choice((1, 2, 12))]:
            if not machine.disk.generation.guards(at, SECTOR):
                machine.data.rot(at, rotten(bytes(machine.data.memory[at : at + SECTOR])))
    world.note(f"{machine.name} rots")


def _verify(world: World) -> list[tuple[int, int]]:
    """The ranges in which any member differs from the primary."""
    leader, seen = world.leader, len(world.reports)
    assert leader is not None
    for name in leader.members.peers:
        assert leader.upkeep.verify(name)
    world.loop.run(world.loop.now + 2.0)
    found = [event for event in world.reports[seen:] if isinstance(event, Differences)]
    world.check(len(found) == len(leader.members.peers), "a verify does not end")
    return merged(one for event in found for one in event.ranges)


def _begin(world: World, ranges: list[tuple[int, int]] | None, source: str) -> list[Repaired]:
    """An undo if there are no `ranges`. The list gets the result."""
    leader, results = world.leader, list[Repaired]()
    assert leader is not None
    machine = world.machines[leader.disk.superblock.member]
    repair, members = Repair(leader, results.append), sorted(leader.members.peers)
    world.note(f"{machine.name} {'undoes' if ranges is None else f'repairs from {source!r}'}")
    if ranges is None:
        machine.guard(repair.undo)
    else:
        machine.guard(lambda: repair.begin(ranges, source, members, guarded=False))
    return results


def _succeed(world: World, ranges: list[tuple[int, int]] | None, source: str) -> None:
    results = _begin(world, ranges, source)
    deadline = world.loop.now + 30.0
    while not results and world.loop.now < deadline:
        world.loop.run(world.loop.now + 0.1)
    world.check(bool(results) and not results[0].problem, f"without any trouble: {results}")


def _in_trouble(
    world: World, random: Random, home: Machine, ranges: list[tuple[int, int]] | None, source: str
) -> None:
    """Afterwards all is calm, and `home` is the primary again."""
    world.calm, world.client.busy = False, random.random() < 0.7
    machine, kind = random.choice((home, *world.members)), random.random()
    delay = random.choice((0.0, 0.01, 0.05, 0.2)) * random.random()
    if kind < 0.3:
        machine.power.fuse = random.choice((1, 3, 8, 20, 50, 100))
    elif kind < 0.6:
        world.loop.at(delay, lambda: machine.die(random.random() < 0.7))
    elif kind < 0.7:
        world.loop.at(delay, machine.ends[-1].close)
    results = _begin(world, ranges, source)
    world.loop.run(world.loop.now + 1.0)
    world.client.busy = False
    world.count("repair interrupted" if not results or results[0].unfinished else "repair ended")
    for _ in range(50):
        calm(world)
        world.loop.run(world.loop.now + 1.0)
        if world.current(home) and world.leader is not None:
            calm(world)
            return
        world.decider.switch()
        world.loop.run(world.loop.now + 1.0)
    raise AssertionError(f"{home.name} does not become the primary again")
