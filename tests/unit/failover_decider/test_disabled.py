"""`enabled = false` in the cluster file, on virtual time."""

from holdfast.events.ownership import DecisionMade, DecisionRefused
from holdfast.failover_decider.status.reply import status
from holdfast.ownership import Phase
from holdfast.wire import Begun, Refused
from tests.support.decider_world import World, cluster


def reload(world: World, **policies: dict[str, object]) -> None:
    """Every decider starts again with a changed file, one after the other."""
    world.file = cluster(groups=len(policies), policies=policies)
    for name in world.voters:
        world.start_decider(name)
        world.run(5.0)
    world.run(40.0)


def test_a_disabled_group_starts_nowhere_until_the_file_enables_it() -> None:
    world = World(cluster(policies={"g0": {"enabled": False}}))
    world.run(30.0)
    assert world.record().owner is None if world.records else True
    assert not world.emitted(DecisionMade)
    leader = world.deciders[world.leader() or ""]
    assert leader is not None
    (shown,) = status(leader, world.now).groups
    assert "enabled = false" in shown.reason
    assert shown.stopped_by_operator
    refused = world.ask("start")
    assert isinstance(refused, Refused)
    assert "enabled = false" in refused.reason
    reload(world, g0={})
    assert (world.record().phase, world.record().owner) == (Phase.ACTIVE, "alpha")


def test_a_group_that_runs_is_stopped_once_it_is_disabled_and_comes_back() -> None:
    world = World(cluster(policies={"g0": {}, "g1": {}}))
    world.run(20.0)
    reload(world, g0={"enabled": False}, g1={})
    assert (world.record().phase, world.record().owner) == (Phase.HELD, None)
    assert "enabled = false" in world.record().reason
    assert world.record("g1").epoch == 1
    assert [d.rule for d in world.emitted(DecisionMade) if d.group == "g0"][1:] == ["disabled"]
    reload(world, g0={}, g1={})
    assert (world.record().phase, world.record().owner) == (Phase.ACTIVE, "alpha")
    assert world.active_overlaps == []


def test_what_an_operator_stopped_stays_down_when_the_file_enables_it_again() -> None:
    world = World(cluster())
    world.run(20.0)
    assert isinstance(world.ask("stop"), Begun)
    world.run(5.0)
    reload(world, g0={"enabled": False})
    reload(world, g0={})
    assert world.record().phase == Phase.HELD
    assert world.record().ordered_down


def test_a_host_lost_while_a_disabled_group_stops_does_not_bring_it_back() -> None:
    world = World(cluster(policies={"g0": {}}))
    world.run(20.0)
    world.deaf.add("alpha")
    reload(world, g0={"enabled": False})
    world.kill("alpha")
    world.run(30.0)
    assert (world.record().phase, world.record().owner) == (Phase.HELD, None)
    world.deaf.clear()
    world.boot("alpha")
    reload(world, g0={})
    assert world.record().phase == Phase.ACTIVE


def test_a_group_that_others_need_is_not_stopped_under_them() -> None:
    world = World(cluster(policies={"g0": {}, "g1": {"requires": ["g0"]}}))
    world.run(20.0)
    reload(world, g0={"enabled": False}, g1={"requires": ["g0"]})
    assert world.record("g0").phase == Phase.ACTIVE
    assert "g1 requires it" in world.emitted(DecisionRefused)[-1].reason
