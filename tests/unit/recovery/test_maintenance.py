"""A restart that was begun before its group is in maintenance waits until that is over."""

import pytest

from holdfast.events.fields import Health, Layer
from holdfast.kinds.container import models
from holdfast.kinds.container.watch import judge
from holdfast.recovery.core.messages import LeaseEnded
from holdfast.recovery.shell.maintenance import ANNOUNCED_WITHIN, Maintenance
from holdfast.wire import SignalSummary, Suspend
from tests.support.recovery_world import World, plan_of, resource


@pytest.fixture
def world() -> World:
    """Its second restart, with a back-off, is due at 1030; at 1010 the group is in maintenance."""
    world = World(plan_of(db=resource(backoff=30.0)))
    world.resume(adopt=False)
    world.settle()
    world.order("start", 5, "a")
    world.settle()
    for event in ("first", "second"):
        world.running.pop("db")
        world.signal("db", event)
        world.finish()
        if event == "first":
            world.settle()
    assert (world.state.wake_at(), world.running) == (1030.0, {})
    suspend(world, 1010.0)
    return world


def suspend(world: World, now: float) -> None:
    """The leader says so now, for half a minute."""
    world.now, world.suspended_until = now, now + 30.0


def wake(world: World) -> None:
    """The time that the core asked for has come."""
    at = world.state.wake_at()
    assert at is not None
    world.now = max(world.now, at)
    world.tick()


def test_nothing_is_touched_while_somebody_works_on_it(world: World) -> None:
    for now in (1030.0, 1050.0, 1075.0):
        suspend(world, now)
        world.tick()
        assert world.pending is None
        assert world.phase == "recovering"
    assert len(world.started) == 2


def test_when_it_is_over_it_is_stopped_before_it_is_started(world: World) -> None:
    wake(world)
    world.running["db"] = 0  # by whoever works on it
    wake(world)
    assert world.pending is not None
    assert world.pending.verb == "stop"
    world.settle()
    assert (world.phase, world.running) == ("active", {"db": 5})


def test_a_restart_that_fails_meanwhile_waits_with_the_next_one(world: World) -> None:
    world.suspended_until = 0.0
    wake(world)
    assert world.pending is not None
    assert world.pending.verb == "start"
    suspend(world, world.now)
    world.finish(ok=False)
    assert world.pending is None
    assert len(world.started) == 3


def test_an_order_and_the_end_of_the_lease_wait_for_nothing(world: World) -> None:
    wake(world)
    world.order("stop", 5, "b")
    world.settle()
    assert world.phase == "stopped"
    world.order("start", 6, "c")
    world.settle()
    assert world.phase == "active"
    world.feed(LeaseEnded("lost", "signal", "the lease runs out"))
    world.settle()
    assert world.phase == "stopped"


def failed(probe: str, reason: str = "") -> SignalSummary:
    return SignalSummary(
        entity="resource/web/it",
        node="alpha",
        layer=Layer.APPLICATION,
        probe=probe,
        state=Health.FAILED,
        reason=reason,
        event="e",
        incident="e",
        since=0.0,
    )


def about_work(until: float | None, not_after: float) -> Suspend:
    return Suspend(node="alpha", boot="boot-1", groups=[], not_after=not_after, work_until=until)


def test_while_the_network_is_worked_on_only_a_program_that_ended_counts() -> None:
    suspended = Maintenance("alpha", "boot-1", 100.0)
    suspended.update(about_work(400.0, 140.0), 110.0)
    sick, exited = (
        judge([models.Container(id="c", state=state)], 1)[1]
        for state in (
            models.State(running=True, health=models.Health(status="unhealthy")),
            models.State(status="exited", exit_code=1),
        )
    )
    for one in failed("address"), failed("http-1"), failed("container", sick):
        assert suspended.ignores("web", one, 399.0, 395.0)
    for one in failed("process"), failed("systemd"), failed("container", exited):
        assert not suspended.ignores("web", one, 399.0, 395.0)
    assert not suspended.ignores("web", failed("address"), 401.0, 406.0), "it is over"
    restarted = Maintenance("alpha", "boot-1", 200.0)
    assert restarted.ignores("web", failed("address"), 210.0, 395.0)
    assert not restarted.ignores("web", failed("address"), 210.0, 215.0), "a lease as ever"


def test_a_word_about_the_network_that_was_overtaken_does_not_end_the_work() -> None:
    suspended = Maintenance("alpha", "boot-1", 100.0)
    suspended.update(about_work(400.0, 140.0), 110.0)
    suspended.update(about_work(0.0, 138.0), 111.0)  # of an earlier leader, held back
    assert suspended.work_until == 400.0
    suspended.update(about_work(None, 142.0), 112.0)  # a new leader, who does not know yet
    assert suspended.work_until == 400.0
    suspended.update(about_work(0.0, 141.9), 113.0)
    assert suspended.work_until == 0.0


def test_hands_that_have_just_started_listen_first() -> None:
    """What was told to those before them counts for a group on which somebody works."""
    suspended = Maintenance("alpha", "boot-1", 100.0)
    assert suspended.covers("web", 100.0 + ANNOUNCED_WITHIN / 2)
    assert not suspended.covers("web", 100.1 + ANNOUNCED_WITHIN)
    told = Suspend(node="alpha", boot="boot-1", groups=["web"], not_after=130.0)
    suspended.update(told, 100.5)
    assert suspended.covers("web", 120.0)
    assert not suspended.covers("other", 101.0), "it is known now that nobody works on that"
