"""Recovery names the cause of a failure before it restarts, and withholds a useless restart."""

import dataclasses
from dataclasses import replace as replace_plan

import pytest

from holdfast.config.model import VolumeResource
from holdfast.events.hands import RecoveryExhausted
from holdfast.events.health import CauseDiagnosed
from holdfast.recovery.core.causes import MOVE_GOES_FIRST, VOLUME_MOVE_GOES_FIRST, withheld_reason
from holdfast.recovery.core.messages import SignalReceived
from holdfast.structs import replace
from tests.support.recovery_world import GROUP, NODE, World, plan_of, resource
from tests.support.signals import signal

RESTARTED = ["cause_diagnosed", "recovery_started"]


@pytest.fixture
def world() -> World:
    made = World(plan_of(db=resource(), web=resource(after=["db"]), other=resource(attempts=0)))
    made.resume(adopt=False)
    made.settle()
    made.order("start", 1, "a")
    made.settle()
    made.events.clear()
    return made


def about(world, name, probe, state="failed", **fields):
    instance = world.state.resource(name).instance
    return signal(probe, state, f"resource/{GROUP}/{name}", NODE, instance=instance, **fields)


def pulse(world, failed, *beside):
    world.feed(SignalReceived(failed, signals=(failed, *beside)))


def test_a_starved_resource_is_not_restarted_until_the_neighbour_is_quiet(world: World) -> None:
    slow = about(world, "web", "http-1", slow=True)
    neighbour = about(world, "web", "neighbour-cpu", "degraded", object="batch.service")
    for _ in range(3):
        pulse(world, slow, neighbour)
    (said,) = world.events
    assert (said.data.cause, said.data.object) == ("noisy_neighbour", "batch.service")
    assert (said.cause, said.incident) == (slow.event, slow.incident)
    assert (world.phase, world.state.resource("web").attempts) == ("active", ())
    assert "web is not restarted" in withheld_reason(world.state, [slow, neighbour])
    assert withheld_reason(world.state, [neighbour]) == ""
    pulse(world, slow)
    assert world.names()[1:] == RESTARTED
    assert world.last(CauseDiagnosed).data.cause == "application"


def test_a_check_that_begins_to_fail_outright_restarts_a_starved_resource(world: World) -> None:
    slow = about(world, "web", "http-1", slow=True)
    neighbour = about(world, "web", "neighbour-cpu", "degraded")
    pulse(world, slow, neighbour)
    pulse(world, about(world, "web", "http-1", incident=slow.incident), neighbour)
    assert world.names()[1:] == RESTARTED


def test_two_slow_checks_of_one_resource_are_diagnosed_once(world: World) -> None:
    first = about(world, "web", "http-1", slow=True)
    second = about(world, "web", "tcp-2", slow=True, incident=first.incident)
    limit = about(world, "web", "own-limit", "degraded")
    pulse(world, first, second, limit)
    pulse(world, second, first, limit)
    assert world.names() == ["cause_diagnosed"]


@pytest.mark.parametrize(("starved", "phase"), [("db", "active"), ("other", "recovering")])
def test_only_a_resource_that_it_depends_on_excuses_another(world: World, starved, phase) -> None:
    neighbour = about(world, starved, "neighbour-cpu", "degraded")
    pulse(world, about(world, "web", "http-1", slow=True), neighbour)
    assert world.phase == phase


def test_the_failure_of_another_resource_does_not_end_the_excuse(world: World) -> None:
    beside = about(world, "web", "neighbour-cpu", "degraded"), about(world, "db", "process")
    pulse(world, about(world, "web", "http-1", slow=True), *beside)
    assert world.phase == "active"


def test_the_signals_of_other_groups_and_hosts_explain_nothing(world: World) -> None:
    neighbour = about(world, "web", "neighbour-cpu", "degraded")
    beside = replace(neighbour, node="elsewhere"), replace(neighbour, entity="resource/shop/web")
    pulse(world, about(world, "web", "http-1", slow=True), *beside)
    assert world.names() == RESTARTED


def test_report_only_withholds_the_restart_for_as_long_as_it_is_set(world: World) -> None:
    plan, dead = world.plan, about(world, "web", "process")
    world.plan = dataclasses.replace(plan, report_only=frozenset({"application"}))
    pulse(world, dead)
    assert (world.phase, world.last(CauseDiagnosed).data.response) == ("active", "report")
    world.plan = plan
    pulse(world, dead)
    assert world.names()[1:] == RESTARTED


@pytest.mark.parametrize("probe", ["qemu", "vm-disk"])
@pytest.mark.parametrize("failed", ["db", "web"])
def test_a_restart_that_would_hide_a_failing_layer_waits_for_the_move(world, probe, failed) -> None:
    layer, dead = about(world, "db", probe, since=world.now), about(world, failed, "vm")
    pulse(world, dead, layer)
    world.now += MOVE_GOES_FIRST - 1
    pulse(world, dead, layer)
    assert (world.phase, world.names()) == ("active", ["cause_diagnosed"])
    world.now += 2
    pulse(world, dead, layer)
    assert world.names()[1:] == RESTARTED


def test_a_restart_on_a_failed_volume_waits_for_the_move(world: World) -> None:
    lost = signal("volume", "failed", "volume/data", NODE, since=world.now)
    store = VolumeResource(volume="data")
    world.plan = replace_plan(world.plan, resources={**world.plan.resources, "other": store})
    dead = about(world, "web", "process")
    world.now += VOLUME_MOVE_GOES_FIRST - 1
    pulse(world, dead, lost)
    assert (world.phase, world.names()) == ("active", ["cause_diagnosed"])
    world.now += 2
    pulse(world, dead, lost)
    assert world.names()[1:] == RESTARTED


def test_a_failing_host_delays_no_restart(world: World) -> None:
    dying = signal("smart-sda", "failed", f"node/{NODE}", NODE, since=world.now)
    pulse(world, about(world, "web", "process"), dying)
    assert world.names() == RESTARTED
    assert world.last(CauseDiagnosed).data.cause == "hardware_failing"


def test_an_escalation_descends_from_the_diagnosis(world: World) -> None:
    pulse(world, about(world, "other", "process"))
    assert world.last(RecoveryExhausted).cause == world.last(CauseDiagnosed).id
