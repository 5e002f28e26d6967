"""A volume of the crash tester without trouble, to see one thing happen."""

from msgspec.structs import replace

from holdfast.storage_replication.engine.primary import Primary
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
