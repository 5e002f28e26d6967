"""A copy of a host is booted beside it: the newcomer gets nothing, and people hear of it."""

import pytest

from holdfast.events.fields import Health
from holdfast.events.health import HealthSignal
from holdfast.events.ownership import DecisionMade, FenceStarted, OrderSent
from holdfast.events.severity import severity
from holdfast.failover_decider.status.reply import status
from holdfast.ownership import Phase
from tests.support.decider_world import TIMING, World, cluster


def world_with(fencing: str = "required", device: bool = True) -> World:
    """g0 runs on alpha."""
    world = World(cluster(fencing=fencing, device=device))
    world.run(10.0)
    assert (world.record().owner, world.record().phase) == ("alpha", Phase.ACTIVE)
    return world


def alarms(world: World, since: float = 0.0) -> list[HealthSignal]:
    return [s for s in world.emitted(HealthSignal, since) if s.probe == "boots"]


def silent(world: World, seconds: float) -> None:
    """Monitor and hands of alpha stand still, and so does its decider."""
    world.hosts["alpha"].cut_off = True
    world.run(seconds)
    world.hosts["alpha"].cut_off = False


@pytest.mark.parametrize("fencing", ["required", "lease-only"])
@pytest.mark.parametrize("seconds", [2.0, 3.0, 5.0])
def test_a_stall_of_the_original_moves_nothing(fencing: str, seconds: float) -> None:
    world = world_with(fencing)
    world.clone("alpha")
    world.run(8.0)
    since = world.now
    silent(world, seconds)
    world.run(20.0)
    assert (world.record().owner, world.record().boot) == ("alpha", "boot-alpha-1")
    assert world.emitted(DecisionMade, since) == []
    assert world.clones[0].lease.term == 0, "it never had the lease"
    assert {s.state for s in alarms(world)} == {Health.FAILED}


def test_it_is_said_at_once_whoever_came_first_and_taken_back() -> None:
    world = world_with()
    copy = world.clone("alpha")
    world.run(2.0)
    (alarm,) = alarms(world)
    assert "boot-alpha-1, which carries on" in alarm.reason
    assert "boot-alpha-1-copy, which gets no lease" in alarm.reason
    assert "Shut that one down" in alarm.reason
    leader = world.deciders[world.leader() or ""]
    assert leader is not None
    (alpha, _) = status(leader, world.now).nodes
    assert [signal.probe for signal in alpha.signals] == ["boots"]
    copy.alive = False
    world.run(40.0)
    assert [s.state for s in alarms(world)] == [Health.FAILED, Health.OK]


def test_both_heard_in_turns_are_an_alarm() -> None:
    """They share an address, and the switch sends to one of them at a time."""
    world = world_with()
    copy = world.clone("alpha")
    since = world.now
    for _ in range(6):
        copy.cut_off = not copy.cut_off
        world.hosts["alpha"].cut_off = not copy.cut_off
        world.run(2.0)
    world.hosts["alpha"].cut_off = False
    world.run(5.0)
    assert Health.FAILED in [s.state for s in alarms(world)]
    assert world.emitted(DecisionMade, since) == []
    assert world.record().boot == "boot-alpha-1"


@pytest.mark.parametrize("device", [True, False])
def test_an_original_that_is_silent_past_its_lease_needs_a_proof(device: bool) -> None:
    """That its copy beats says nothing of it: it may only be cut off."""
    world = World(cluster(device=device, watchdog=not device))
    world.run(10.0)
    world.clone("alpha")
    world.run(5.0)
    world.fence_says["alpha"] = lambda _: ("on", "it runs")
    world.hosts["alpha"].frozen = True  # what it runs goes on
    world.hosts["alpha"].cut_off = True
    world.run(60.0)
    assert (world.record().owner, world.record().boot) == ("alpha", "boot-alpha-1")
    if device:
        assert world.emitted(FenceStarted)
        del world.fence_says["alpha"]
        world.run(70.0)
        assert world.record().phase == Phase.ACTIVE
        assert world.record().boot != "boot-alpha-1"
    assert world.active_overlaps == []


def test_an_original_that_was_quiet_comes_back_to_its_copy() -> None:
    """It was alone when it was booted, as after a disaster; now the first one is switched on."""
    world = world_with("lease-only", device=False)
    world.hosts["alpha"].cut_off = True
    world.run(1.0)
    world.clone("alpha")
    world.run(TIMING.ttl + 10.0)
    assert (world.record().phase, world.record().boot) != (Phase.ACTIVE, "boot-alpha-1")
    since = world.now
    world.hosts["alpha"].cut_off = False
    world.run(5.0)
    (alarm,) = [s for s in alarms(world, since) if s.state is Health.FAILED]
    assert "boot-alpha-1-copy, which carries on" in alarm.reason
    assert world.active_overlaps == []


def test_a_decider_that_hears_the_copy_first_believes_who_holds_the_lease() -> None:
    world = world_with()
    world.clone("alpha")
    world.run(3.0)
    since = world.now
    world.hosts["alpha"].cut_off = True
    for name in ("beta", "gamma"):
        world.start_decider(name)
    world.run(1.2)
    world.hosts["alpha"].cut_off = False
    world.run(30.0)
    assert world.record().boot == "boot-alpha-1"
    assert world.emitted(OrderSent, since) == []


def test_a_reboot_waits_for_the_old_lease_at_most() -> None:
    world = world_with()
    began = world.now
    world.kill("alpha")
    world.boot("alpha")
    world.start_decider("alpha")
    while world.record().boot == "boot-alpha-1" or world.record().phase != Phase.ACTIVE:
        world.run(0.1)
    assert world.now - began < TIMING.ttl + 1.0
    assert [f.action for f in world.emitted(FenceStarted, began)].count("off") == 0
    assert alarms(world) == []


def test_a_host_that_boots_again_and_again_does_not_keep_its_groups_for_ever() -> None:
    """No boot lives long enough for its hands to come up."""
    world = world_with()
    world.kill("alpha")
    for _ in range(8):
        world.boot("alpha", hands=False)
        world.run(3.0)
        world.kill("alpha")
        world.run(2.0)
    world.run(30.0)
    assert (world.record().owner, world.record().phase) == ("beta", Phase.ACTIVE)
    assert world.active_overlaps == []


def test_the_one_that_is_left_waits_for_an_operator_who_is_told_so():
    world = world_with("lease-only", device=False)
    world.clone("alpha")
    world.run(5.0)
    world.kill("alpha")
    world.run(60.0)

    def alpha():
        return status(world.deciders[world.leader()], world.now).nodes[0]

    assert alpha().boot == "boot-alpha-1"
    assert any("holdfast fence confirm alpha" in one.reason for one in alpha().signals)
    assert [one.command for one in alarms(world) if one.command] == ["holdfast fence confirm alpha"]
    assert {severity(one) for one in alarms(world)} == {"critical"}
    assert alpha().command == "holdfast fence confirm alpha"
    world.vouch("confirm", "alpha")
    world.run(20.0)
    assert (alpha().boot, alpha().state) == ("boot-alpha-1-copy", "alive")
