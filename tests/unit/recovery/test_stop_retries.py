"""Stops that fail: the hands try on, and what a stop had no effect on is left as it was."""

import pytest

from holdfast.events.hands import ResourceFailed
from holdfast.recovery.core.messages import ActionDone, LeaseEnded, ProbeNow
from tests.support.recovery_world import World, plan_of, resource

LEASE_ENDED = LeaseEnded("lost", "lease-signal", "the lease runs out")


@pytest.fixture
def active() -> World:
    """Two resources, one after the other, started at epoch 5."""
    world = World(plan_of(disk=resource(), web=resource(after=("disk",))))
    world.resume(adopt=False)
    world.settle()
    world.order("start", 5, "a")
    world.settle()
    assert world.phase == "active"
    return world


def test_a_stop_that_nobody_repeats_is_tried_for_ever_and_ever_more_rarely(
    active: World,
) -> None:
    active.feed(LEASE_ENDED)
    pauses = []
    for _ in range(20):
        active.finish(ok=False, effective=False)
        wake = active.state.wake_at()
        assert wake is not None
        pauses.append(wake - active.now)
        active.now = wake
        active.tick()
    assert pauses == sorted(pauses)
    assert (pauses[0], pauses[-1]) == (1.0, 60.0)
    assert active.phase == "unknown"
    failures = [draft for draft in active.events if isinstance(draft.data, ResourceFailed)]
    assert len(failures) == 6, "the record is not filled with what it says already"
    active.settle()
    assert active.phase == "stopped"


def test_an_ordered_stop_that_failed_is_tried_on_and_told_when_it_is_done(active: World) -> None:
    active.order("stop", 5, "b")
    active.finish(ok=False, effective=False)
    assert "failed" in active.order("stop", 5, "b").error
    assert active.phase == "unknown"
    active.now += 1.0
    active.tick()
    active.settle()
    assert active.phase == "stopped"
    reply = active.order("stop", 5, "b")
    assert (reply.done, reply.error) == (True, "")


def test_who_asks_shortens_the_pause_before_the_next_look(active: World) -> None:
    active.order("stop", 5, "b")
    active.finish(ok=False, effective=False)
    assert active.pending is None
    active.feed(ProbeNow())
    active.settle()
    assert active.phase == "stopped"


def test_the_end_of_the_lease_does_not_wait_for_that_pause(active: World) -> None:
    active.order("stop", 5, "b")
    active.finish(ok=False, effective=False)
    active.feed(LEASE_ENDED)
    assert active.pending is not None


def test_a_stop_without_effect_leaves_what_ran_well_as_it_is() -> None:
    world = World(plan_of(one=resource()))
    world.resume(adopt=False)
    world.settle()
    world.order("start", 5, "a")
    world.settle()
    world.order("stop", 5, "b")
    number = world.state.action
    world.feed(ActionDone(number, ok=False, took=0.1, reason="exited 1", runs_on=True))
    reply = world.order("stop", 5, "b")
    assert (world.phase, reply.done, reply.runs_on) == ("active", True, True)
    assert "exited 1" in reply.error


def test_part_of_it_was_stopped_so_the_stop_goes_on(active: World) -> None:
    active.order("stop", 5, "b")
    active.finish()
    number = active.state.action
    active.feed(ActionDone(number, ok=False, took=0.1, reason="exited 1", runs_on=True))
    assert active.phase == "unknown"
    assert not active.order("stop", 5, "b").runs_on
