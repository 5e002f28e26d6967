"""A group that is active but fails its checks is one critical incident, whoever leads (I13)."""

from types import SimpleNamespace

from holdfast import clock
from holdfast.events.incidents import IncidentOpened, IncidentResolved
from holdfast.failover_decider.shell import comparisons
from holdfast.notifier.core.notifications import notable
from holdfast.structs import replace
from holdfast.wire.comparisons import Described
from holdfast.wire.pulses import Diagnosed
from tests.unit.failover_decider.test_cures import leader, started, wrong


def withhold(world, cause="own_load"):
    """Returns the report that the owner sent before."""
    event, reports = world.mint(), world.hosts["alpha"].groups
    sound, named = (
        reports["g0"],
        Diagnosed(cause=cause, signal=event, event=event, incident=event),
    )
    reports["g0"] = replace(sound, reason="app is not restarted", withheld=named)
    world.run(2.0)
    return sound


def test_the_incident_is_critical_outlives_its_leader_and_ends_when_the_checks_pass():
    world = started()
    sound = withhold(world)
    (opened,) = world.of(IncidentOpened)
    assert (opened.severity, opened.cause, opened.node) == ("critical", "own_load", "alpha")
    assert notable(opened, None)
    for place in world.deciders:
        world.start_decider(place)
    world.run(20.0)
    assert (len(world.of(IncidentOpened)), world.of(IncidentResolved)) == (1, [])
    assert [one.command for one in wrong(world)] == ["holdfast health group/g0"]
    world.hosts["alpha"].groups["g0"] = sound
    world.run(10.0)
    assert [one.key for one in world.of(IncidentResolved)] == [opened.key]
    assert wrong(world) == []


def test_a_group_in_maintenance_wakes_nobody():
    world = started()
    world.maintain("group", "g0")
    world.run(1.0)
    withhold(world)
    assert (world.of(IncidentOpened), wrong(world)) == ([], [])


async def test_comparisons_leave_a_slow_node_its_pause_and_wait_for_a_starved_group(monkeypatch):
    world = started()
    reports = world.hosts["alpha"].groups
    reports["g0"] = replace(reports["g0"], differs=None)
    world.run(2.0)

    async def slow_request(*_, **__):
        world.run(comparisons.DESCRIBE_WITHIN)
        return Described()

    monkeypatch.setattr(clock, "monotonic", lambda: world.now)
    comparing = comparisons.Comparisons(
        SimpleNamespace(request=slow_request), lambda: leader(world)
    )
    monkeypatch.setattr(comparing, "_boots", lambda group: {"alpha": "a", "beta": "b"})
    await comparing.compare("g0")
    assert not comparing._is_due("g0")
    world.run(comparisons.AGAIN_AFTER + 1)
    assert comparing._is_due("g0")
    withhold(world, "application")  # as `report_only` does
    assert comparing._is_due("g0")
    withhold(world)
    assert not comparing._is_due("g0")
