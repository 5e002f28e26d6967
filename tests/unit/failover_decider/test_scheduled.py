"""A switchover at a set time: once, by whichever decider leads, and never much too late."""

import random
from datetime import UTC, datetime, timedelta

import pytest

from holdfast.client.groups import due_time
from holdfast.errors import HoldfastError
from holdfast.events.ownership import DecisionMade, DecisionRefused, MoveCompleted
from holdfast.events.policies import SwitchoverUnscheduled
from holdfast.failover_decider.core.messages import ScheduleAsked, WallTime
from holdfast.failover_decider.core.requests.scheduled import GRACE
from holdfast.failover_decider.status.reply import status
from holdfast.parsing.times import future_time
from holdfast.rules import Rule
from holdfast.wire import ScheduleRequest
from tests.support.decider_world import World, cluster

AT = 1_800_000_000.0
THURSDAY = datetime(2026, 1, 15, 9, 0, tzinfo=UTC)


def ask(world, at=AT, group="g0", target=None):
    request = ScheduleRequest(group=group, at=at, target=target, operator="ann", reason="kernel")
    world.feed(world.leader(), ScheduleAsked(1, request, AT - 3600))
    world.run(0.5)
    return world.answers.pop(1)


def at(world, wall, ticks=30):
    for _ in range(ticks):
        for place in world.deciders:
            world.feed(place, WallTime(wall))
        world.run(0.1)


def decisions(world):
    return [
        d
        for *_, d in world.drafts
        if isinstance(d.data, DecisionMade) and d.data.rule == Rule.SCHEDULED_SWITCHOVER
    ]


def ending(world):
    assert not world.standing[0].switchovers
    return world.emitted(SwitchoverUnscheduled)[-1].reason


@pytest.fixture
def world():
    made = World(cluster())
    made.run(20.0)
    assert made.record().owner == "alpha"
    return made


def test_it_moves_at_its_time_because_of_the_latest_request(world):
    ask(world, at=AT - 100)
    incident = ask(world).incident
    at(world, AT - 1)
    assert not decisions(world)
    at(world, AT)
    assert [one.cause for one in decisions(world)] == [incident]
    assert (world.record().owner, ending(world)) == ("beta", "it has begun")


def test_a_request_that_meets_the_write_of_another_may_be_repeated(world):
    request = ScheduleRequest(group="g0", at=AT, target=None, operator="ann")
    for number in (1, 2):
        world.feed(world.leader(), ScheduleAsked(number, request, AT - 3600))
    assert world.answers.pop(2).transient
    world.run(0.5)
    assert not ask(world, group="unknown").transient


@pytest.mark.parametrize("ticks", range(5))
def test_it_moves_once_whenever_the_leader_dies(world, ticks):
    ask(world)
    at(world, AT, ticks)
    world.feed(world.leader(), WallTime(AT))
    world.deciders[world.leader()] = None
    at(world, AT, 150)
    assert [one.node for one in world.emitted(MoveCompleted)] == ["alpha", "beta"]
    assert not world.standing[0].switchovers


def test_a_move_that_is_rolled_back_is_not_repeated(world):
    world.hosts["beta"].start_fails = True
    ask(world, target="beta")
    at(world, AT, 100)
    assert (len(decisions(world)), world.record().owner) == (1, "alpha")


def test_a_cancellation_counts_even_if_the_leader_has_not_seen_it(world):
    ask(world)
    stored, revision = world.standing
    world.standing = (type(stored)(), revision + 1)
    at(world, AT)
    assert not decisions(world)


def test_it_can_be_called_off(world):
    ask(world)
    ask(world, at=None)
    at(world, AT)
    assert (decisions(world), ending(world)) == ([], "ann called it off: kernel")


def test_a_group_that_has_left_is_not_moved_back(world):
    ask(world)
    world.ask("switchover")
    at(world, AT)
    assert (decisions(world), ending(world)) == ([], "it runs on beta already")


@pytest.mark.parametrize(("late", "owner"), [(GRACE - 1, "beta"), (GRACE + 1, "alpha")])
def test_it_waits_for_maintenance_but_not_for_long(world, late, owner):
    ask(world)
    world.maintain("group", "g0")
    at(world, AT)
    assert "maintenance" in status(world.deciders[world.leader()], world.now).scheduled[0].obstacle
    world.maintain("group", "g0", on=False)
    at(world, AT + late)
    assert world.record().owner == owner
    told = [
        one.reason
        for one in world.emitted(DecisionRefused)
        if one.rule == Rule.SCHEDULED_SWITCHOVER
    ]
    assert told == ([ending(world)] if late > GRACE else [])


def test_what_can_never_happen_is_refused(world):
    assert "no group" in ask(world, group="g9").reason
    assert "not among" in ask(world, target="witness").reason
    assert "has passed" in ask(world, at=AT - 7200).reason
    assert "no switchover" in ask(world, at=None).reason


@pytest.mark.parametrize(
    ("text", "hours"),
    [
        ("2:00 UTC", 17),
        ("11:00+01:00", 1),
        ("Tomorrow  10:00Z", 25),
        ("thu 09:00 utc", 168),
        ("2026-01-17 09:00 UTC", 48),
        ("in 1 h 30 min", 1.5),
    ],
)
def test_times_as_typed(text, hours):
    assert due_time(text, THURSDAY) == THURSDAY.timestamp() + hours * 3600


@pytest.mark.parametrize(
    "text", ["", "2", "2h", "in 2", "in", "25:00", "2:00 pm", "2026-01-17", "today 1:00Z", "in 40d"]
)
def test_a_time_that_is_unclear_past_or_far_is_refused(text):
    with pytest.raises(HoldfastError):
        due_time(text, THURSDAY)


def test_a_weekday_is_its_next_one_in_any_zone():
    draw = random.Random(1)
    for _ in range(300):
        now = THURSDAY + timedelta(minutes=draw.randrange(600_000))
        hour, zone = draw.randrange(24), draw.randint(-12, 14)
        found = future_time(f"sunday {hour}:30{zone:+03}:00", now)
        assert (found.weekday(), found.hour) == (6, hour)
        assert now < found <= now + timedelta(days=7)
