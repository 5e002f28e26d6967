"""Recovery names the cause of a failure before it restarts, and withholds a useless restart."""

import dataclasses
from dataclasses import replace as replace_plan

import msgspec
import pytest

from holdfast.config.model import VolumeResource
from holdfast.diagnosis import Cause
from holdfast.events.hands import RecoveryExhausted
from holdfast.events.health import CauseDiagnosed
from holdfast.recovery.core.causes import (
    MOVE_BEGINS_WITHIN,
    MOVE_GOES_FIRST,
    REPORTED_AFTER,
    VOLUME_MOVE_GOES_FIRST,
    report,
)
from holdfast.recovery.core.messages import ChecksPassed, SignalReceived
from holdfast.recovery.core.state import GroupState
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
    fields = {"instance": instance, "since": world.now, **fields}
    return signal(probe, state, f"resource/{GROUP}/{name}", NODE, **fields)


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
    assert "web is not restarted" in report(world.state, world.now)[0]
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


FINDINGS = {
    Cause.SLOW_STORAGE: ["neighbour-io", "hung-io-sda"],
    Cause.OWN_LIMIT: ["own-limit"],
    Cause.NOISY_NEIGHBOUR: ["neighbour-cpu"],
    Cause.OWN_LOAD: ["own-load"],
}
LIMIT = plan_of().restart_after


def times_out(world, cause, later=0.0):
    """Each call brings new signals in a new incident, as a restarted monitor does."""
    world.now += later
    found = [about(world, "web", probe, "degraded") for probe in FINDINGS[cause]]
    pulse(world, about(world, "web", "http-1", slow=True), *found)


@pytest.mark.parametrize("cause", [one for one in Cause if one.slowness_only])
def test_every_withheld_restart_is_reported_and_then_made(world: World, cause) -> None:
    after_the_move = world.plan.neighbour_move_after + MOVE_BEGINS_WITHIN
    limit = after_the_move if cause is Cause.NOISY_NEIGHBOUR else LIMIT
    times_out(world, cause)
    assert not report(world.state, world.now + REPORTED_AFTER - 1)[1]
    reason, named = report(world.state, world.now + REPORTED_AFTER)
    assert (named.cause, named.event) == (cause, world.last(CauseDiagnosed).id)
    assert f"after {limit:.0f} s" in reason
    times_out(world, cause, limit - 1)
    assert world.phase == "active"
    times_out(world, cause, 1)
    said = world.last(CauseDiagnosed).data
    assert (world.phase, said.cause, said.response) == ("recovering", cause, "restart")
    assert said.reason.endswith(f"have failed for {limit:.0f} s")
    world.settle()
    assert not report(world.state, world.now)[1]
    times_out(world, cause, 1)
    assert world.phase == "active"


def test_neither_another_cause_nor_a_restart_of_recovery_resets_the_time(world: World) -> None:
    for cause in FINDINGS:
        times_out(world, cause)
        world.now += LIMIT / len(FINDINGS)
        world.resume(adopt=True)
        assert report(world.state, world.now)[1].cause == cause
    times_out(world, Cause.OWN_LOAD)
    assert world.phase == "recovering"


def test_a_failing_layer_that_is_found_anew_does_not_delay_the_restart_for_ever(world) -> None:
    began = world.now
    while world.phase == "active":
        assert world.now - began <= LIMIT
        pulse(world, about(world, "db", "vm"), about(world, "db", "qemu"))
        world.now += 10


def test_only_checks_that_pass_reset_the_time(world: World) -> None:
    times_out(world, Cause.OWN_LOAD)
    world.now += LIMIT
    world.feed(ChecksPassed("web", "an earlier instance"))
    assert world.state.unwell() == ["web"]
    world.feed(ChecksPassed("web", world.state.resource("web").instance))
    assert (world.state.unwell(), report(world.state, world.now)[0]) == ([], "")
    times_out(world, Cause.OWN_LOAD)
    assert world.phase == "active"


@pytest.mark.parametrize("named", ["own_load", "application"])
def test_report_only_has_no_limit_but_is_reported(world: World, named) -> None:
    world.plan = replace_plan(world.plan, report_only=frozenset({named}))
    times_out(world, Cause.OWN_LOAD)
    times_out(world, Cause.OWN_LOAD, 100 * LIMIT)
    reason, diagnosed = report(world.state, world.now)
    assert (world.phase, diagnosed.cause) == ("active", "own_load")
    assert "`report_only`" in reason


def test_an_entry_that_was_stored_without_its_time_counts_from_the_next_signal(
    world: World,
) -> None:
    times_out(world, Cause.OWN_LOAD)
    stored = msgspec.to_builtins(world.stored)
    del stored["withheld"]["web"]["since"], stored["withheld"]["web"]["named"]
    world.stored = msgspec.convert(stored, GroupState)
    world.now += 2 * LIMIT
    world.resume(adopt=True)
    assert report(world.state, world.now)[0] == ""
    times_out(world, Cause.OWN_LOAD)
    assert world.phase == "active"
    times_out(world, Cause.OWN_LOAD, LIMIT)
    assert world.phase == "recovering"


def test_a_disk_that_makes_progress_withholds_the_restart_for_longer(world: World) -> None:
    for later, phase in ((0, "active"), (899, "active"), (1, "recovering")):
        world.now += later
        slow = about(world, "web", "slow-disk", "degraded")
        pulse(world, about(world, "web", "http-1", slow=True), slow)
        assert (world.phase, world.last(CauseDiagnosed).data.cause) == (phase, "slow_storage")
