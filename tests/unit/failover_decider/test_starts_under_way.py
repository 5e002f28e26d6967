"""Operators and a group that is being started: by itself, or for too long."""

import pytest

from holdfast.ownership import Phase
from holdfast.wire import Begun, Refused
from tests.support.decider_world import World, cluster


@pytest.fixture
def world() -> World:
    """One group, active on alpha."""
    world = World(cluster())
    world.run(10.0)
    assert world.record().phase == Phase.ACTIVE
    return world


def test_who_asks_for_what_begins_by_itself_is_not_refused(world: World) -> None:
    for host in world.hosts.values():
        host.start_fails = True
    world.report("alpha", "failed")
    world.run(5.0)
    for host in world.hosts.values():
        host.start_fails = False
    while world.record().phase != Phase.STARTING:
        world.run(0.01)
    owner = world.record().owner
    reply = world.ask("start")
    assert isinstance(reply, Begun)
    assert reply.target == owner
    (other,) = {"alpha", "beta"} - {owner}
    assert isinstance(world.ask("start", other), Refused)


def test_a_start_that_takes_too_long_can_be_stopped(world: World) -> None:
    world.deaf.add("beta")
    world.report("alpha", "failed")
    world.run(2.0)
    assert world.record().phase == Phase.STARTING
    world.deaf.clear()
    assert isinstance(world.ask("stop"), Begun)
    world.run(5.0)
    assert world.record().phase == Phase.HELD
    assert world.record().ordered_down
