"""The hands' core while the machine goes down, and what of a group may start again by itself."""

import pytest

from holdfast.events.hands import GroupStopped, ResourceStopped
from holdfast.recovery.core.messages import LeaseEnded, OrderReceived, ShutdownBegan
from holdfast.wire import Order
from tests.support.recovery_world import World, plan_of, resource

DOWN = ShutdownBegan("down", "down", "the machine shuts down")
LOST = LeaseEnded("lost", "lease-signal", "the lease runs out")


@pytest.fixture
def active() -> World:
    world = World(plan_of(disk=resource(), db=resource(after=("disk",))))
    world.resume(adopt=False)
    world.settle()
    world.order("start", 5, "a")
    world.settle()
    assert world.phase == "active"
    return world


def test_everything_stops_in_order_and_the_cause_is_the_shutdown(active: World) -> None:
    active.feed(DOWN)
    assert active.phase == "stopping"
    active.settle()
    assert (active.phase, active.state.epoch, active.running) == ("stopped", 5, {})
    stops = [draft for draft in active.events if isinstance(draft.data, ResourceStopped)]
    assert [draft.data.resource for draft in stops] == ["db", "disk"]
    assert {draft.cause for draft in stops} == {"down"}
    assert active.last(GroupStopped).incident == "down"


def test_a_failure_under_repair_is_stopped_too(active: World) -> None:
    del active.running["db"]
    active.signal("db", "failure")
    assert active.phase == "recovering"
    active.feed(DOWN)
    active.settle()
    assert (active.phase, active.running) == ("stopped", {})
    assert active.state.resumable


def test_a_start_that_comes_too_late_is_over_at_once_and_uses_its_epoch_up(active: World) -> None:
    active.feed(DOWN)
    active.settle()
    begun = len(active.started)
    order = Order(
        action="start",
        group=active.plan.group,
        node=active.plan.node,
        boot=active.plan.boot,
        epoch=7,
        intent="b",
        incident="i",
        cause="c",
        not_after=1e9,
        leader_term=1,
    )
    active.feed(OrderReceived(order, active.act_until, "", "the machine shuts down"))
    reply = active.replies[-1]
    assert (reply.done, reply.error, reply.lease_ended) == (True, "the machine shuts down", True)
    active.settle()
    assert (active.phase, active.state.epoch) == ("stopped", 7)
    assert len(active.started) == begun
    assert not active.state.resumable, "it did not run there at that epoch"


@pytest.mark.parametrize("end", [DOWN, LOST])
def test_what_only_its_surroundings_ended_may_start_again(
    active: World, end: LeaseEnded | ShutdownBegan
) -> None:
    active.feed(end)
    active.settle()
    assert active.state.resumable
    active.resume(adopt=False, boot="boot-2")
    active.settle()
    assert active.state.resumable, "after a reboot, too"
    active.order("stop", 6, "b")
    active.settle()
    assert not active.state.resumable


def test_what_somebody_stopped_by_hand_in_maintenance_may_not(active: World) -> None:
    active.suspended_until = active.now + 30.0
    del active.running["db"]
    active.feed(LOST)
    active.settle()
    assert active.phase == "stopped"
    assert not active.state.resumable
