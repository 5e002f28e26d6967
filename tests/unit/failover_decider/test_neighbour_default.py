"""Without `neighbour_move_after`, a starved group moves before recovery would restart it."""

from tests.support.decider_world import World, cluster


def test_it_moves_after_a_minute():
    world = World(cluster())
    world.run(15.0)
    entity = f"resource/g0/{next(iter(world.file.groups['g0'].resources))}"
    world.finds("alpha", "neighbour-cpu", "degraded", entity=entity)
    world.finds("alpha", "http-0", entity=entity, slow=True)
    world.run(65.0)
    assert world.hosts["beta"].groups["g0"].state == "active"
