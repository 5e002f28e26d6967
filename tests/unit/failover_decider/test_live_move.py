"""Corners of a live migration that no scenario's timeline shows."""

import pytest

from holdfast.failover_decider.core.messages import OrderAnswered
from holdfast.failover_decider.core.rules.live import recent_failure
from holdfast.failover_decider.core.state import GroupView
from holdfast.kinds.vm.section import VmResource
from holdfast.ownership import MigrationEnd, OwnershipRecord, Phase
from holdfast.wire import OrderReply
from tests.scenarios.world import ScenarioWorld
from tests.support.decider_world import cluster

GUEST = VmResource(domain="g0", live_migration=True, start_timeout=1.0, stop_timeout=1.0)


@pytest.fixture
def world():
    """A guest is being sent from alpha to beta, and only the test answers the leader's order."""
    world = ScenarioWorld(cluster(policies={"g0": {"resources": {"vm": GUEST}}}))
    world.run(5.0)
    world.migrations.takes = 600.0
    world.switch_over("g0", "beta")
    world.run(1.0)
    assert world.record().migration == "sending"
    world.deaf.add("alpha")
    return world


def _answer(world, **fields):
    _, order = world.sent[-1]
    world.feed(world.leader(), OrderAnswered(order, OrderReply(intent=order.intent, **fields)))
    world.run(0.2)


def test_a_refused_repetition_does_not_make_a_long_migration_overdue(world):
    world.run(15.0)
    _answer(world, accepted=False, error="the order expired")
    assert world.record().migration == "sending"


def test_a_late_target_is_waited_for_however_long_the_guest_has_been_paused(world):
    world.fence_says["beta"] = lambda _: ("on", "")
    world.hosts["beta"].cut_off = True
    world.run(2.0)
    _answer(world, accepted=True, done=True, migrated=60.0)
    assert world.record().migration == "sending"
    world.run(7.0)
    _answer(world, accepted=True, done=True, migrated=67.0)
    assert "beta was lost" in world.record().last_migration.booted
    assert (world.record().owner, world.record().epoch) == ("alpha", 2)


def test_a_source_that_is_heard_again_gets_the_same_order(world):
    _, before = world.sent[-1]
    world.fence_says["alpha"] = lambda _: ("failed", "no route")
    world.hosts["alpha"].cut_off = True
    world.run(10.0)
    assert world.record().phase == Phase.FENCING
    world.hosts["alpha"].cut_off = False
    world.sent.clear()
    world.run(2.0)
    assert {(order.intent, order.live) for _, order in world.sent} == {(before.intent, before.live)}


@pytest.mark.parametrize(("failures", "minutes"), [(1, 10), (2, 20), (5, 160), (5000, 24 * 60)])
def test_the_wait_after_a_failure_doubles_up_to_a_day(failures, minutes):
    last = MigrationEnd(incident="", called_off="too slow", failures=failures)
    record = OwnershipRecord(group="web", owner="alpha", phase=Phase.ACTIVE, last_migration=last)
    view = GroupView("web", record, phase_since=100.0)
    assert recent_failure(view, 99.0 + 60 * minutes) == "too slow"
    assert recent_failure(view, 100.0 + 60 * minutes) == ""
