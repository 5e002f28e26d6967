"""A volume of the crash tester without trouble, to see one thing happen."""

from msgspec.structs import replace

from holdfast.storage_replication.engine.ports import Repaired
from holdfast.storage_replication.engine.primary import Primary
from holdfast.storage_replication.engine.repair import Repair
from tests.simulation.volumes.reckoning import settle
from tests.simulation.volumes.world import World


def quiet(seed: int = 1, members: int = 2) -> tuple[World, Primary]:
    """A synchronous volume whose members are all in sync, with some data; no trouble."""
    seed = next(
        s for s in range(seed, 1000)
        if len(World(s).machines) == members and not World(s).asynchronous
    )  # fmt: skip
    world = World(seed)
    world.service.trouble = world.sound = False  # a test may spoil a disk
    world.loop.run(3.0)
    world.client.busy = False
    settle(world)
    leader = world.leader
    assert leader is not None
    return world, leader


def done(world: World, request, *arguments, within: float = 1.0) -> int:
    """The errno with which a request of the primary ends."""
    answers: list[int] = []
    request(*arguments, answers.append)
    end = world.loop.now + within
    while not answers and world.loop.now < end:
        world.loop.run(world.loop.now + 0.001)
    (answer,) = answers
    return answer


def configured(members: int = 2, **settings) -> tuple[World, Primary]:
    """As `quiet`, with these settings of the primary."""
    world, _ = quiet(members=members)
    world.settings = replace(world.settings, **settings)
    world.promote(world.machines["a"])
    settle(world)
    assert world.leader is not None
    return world, world.leader


def repair(
    world: World, ranges: list[tuple[int, int]] | None, source: str = "a", *, guarded: bool = False
) -> Repaired:
    """The result of a repair of all members; without `ranges`, of an undo."""
    leader, results = world.leader, list[Repaired]()
    assert leader is not None
    work = Repair(leader, results.append)
    if ranges is None:
        work.undo()
    else:
        work.begin(ranges, source, sorted(leader.members.peers), guarded=guarded)
    end = world.loop.now + 30.0
    while not results and world.loop.now < end:
        world.loop.run(world.loop.now + 0.01)
    (result,) = results
    return result
