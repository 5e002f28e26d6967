"""How long a start may take beyond its time-out, as the decider orders it."""

from holdfast.ownership import Phase
from tests.support.decider_world import World, cluster


def test_without_a_better_node_a_start_is_given_more_time() -> None:
    world = World(cluster())
    world.run(10.0)
    assert world.record().phase == Phase.ACTIVE
    assert next(order.patience for _, order in world.sent if order.action == "start") == 0.0
    world.report("alpha", "failed")
    world.run(5.0)
    (last,) = {order.patience for _, order in world.sent if order.node == "beta"}
    assert last == 60.0
    world.kill("alpha")
    world.run(20.0)
    world.report("beta", "failed")
    world.run(20.0)
    assert max(order.patience for _, order in world.sent) == 1200.0, "nobody else is left"


def test_a_slow_start_does_not_keep_a_node_waiting_that_returns() -> None:
    world = World(cluster())
    world.run(10.0)
    world.kill("beta")
    world.run(20.0)
    world.hosts["alpha"].start_hangs = True
    world.report("alpha", "failed")
    world.run(200.0)
    assert (world.record().owner, world.record().phase) == ("alpha", Phase.STARTING)
    world.boot("beta")
    world.run(60.0)
    assert (world.record().owner, world.record().phase) == ("beta", Phase.ACTIVE)
