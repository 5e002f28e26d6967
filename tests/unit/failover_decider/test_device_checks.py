"""Fence devices are asked about nodes that live, and what is wrong is said before it counts."""

from holdfast.events.fields import Health
from holdfast.events.health import HealthSignal
from holdfast.events.ownership import DecisionMade, FenceStarted, LeaseRevoked
from holdfast.failover_decider.core.messages import Configured
from holdfast.failover_decider.core.nodes.device_checks import AGAIN, APART, FIRST
from holdfast.failover_decider.status.reply import status
from holdfast.ownership import Phase
from tests.support.decider_world import World, cluster

ALL_ASKED = FIRST + 6 * APART + 5.0
"""Seconds: three places, two nodes."""


def world_whose_devices_say(outcome: str, detail: str = "") -> World:
    """Those of alpha, on which g0 runs; all places have asked."""
    world = World(cluster())
    world.checkups = True
    world.fence_says["alpha"] = lambda _: (outcome, detail)
    world.run(ALL_ASKED)
    assert (world.record().owner, world.record().phase) == ("alpha", Phase.ACTIVE)
    return world


def signals(world: World, since: float = 0.0) -> list[tuple[str, Health]]:
    return [(s.observer, s.state) for s in world.emitted(HealthSignal, since) if s.probe == "fence"]


def test_devices_that_say_on_are_not_spoken_of() -> None:
    assert signals(world_whose_devices_say("on")) == []


def test_one_that_fails_is_an_alarm_of_each_place_and_taken_back() -> None:
    world = world_whose_devices_say("failed", "status exited with 2: no key file")
    places = sorted(place for place, _ in signals(world))
    assert places == ["alpha", "beta", "gamma"]
    leader = world.deciders[world.leader() or ""]
    assert leader is not None
    (shown,) = status(leader, world.now).nodes[0].signals
    assert "no key file" in shown.reason
    assert world.emitted(FenceStarted) == []
    since = world.now
    world.fence_says["alpha"] = lambda _: ("on", "")
    world.run(AGAIN + ALL_ASKED)
    assert {state for _, state in signals(world, since)} == {Health.OK}


def test_changed_devices_are_asked_at_once() -> None:
    world = world_whose_devices_say("failed", "wrong password")
    since = world.now
    world.fence_says["alpha"] = lambda _: ("on", "")
    for place in world.deciders:
        world.feed(place, Configured(world.file, 1, [], ["alpha"]))
    world.run(5.0)
    assert [state for _, state in signals(world, since)] == [Health.OK] * 3


def test_one_that_says_off_of_a_living_node_is_not_believed_alone() -> None:
    world = world_whose_devices_say("off")
    assert {state for _, state in signals(world)} == {Health.FAILED}
    since = world.now
    world.hosts["alpha"].cut_off = True
    world.run(60.0)
    assert world.emitted(LeaseRevoked) == []
    assert (world.record().owner, world.record().phase) == ("alpha", Phase.FENCING)
    assert [decision.rule for decision in world.emitted(DecisionMade, since)] == [
        "owner_silent_past_ttl"
    ]
    world.hosts["alpha"].cut_off = False
    world.run(5.0)
    assert (world.record().owner, world.record().phase) == ("alpha", Phase.ACTIVE)
    assert world.active_overlaps == []
