"""What the leader tells of groups and nodes, and that an outage is one incident."""

from collections.abc import Callable

import pytest

from holdfast.events.fields import Layer
from holdfast.events.incidents import IncidentOpened, IncidentResolved, IncidentUpdated
from holdfast.events.ownership import DecisionMade, GroupHeld, MoveCompleted
from holdfast.events.severity import severity
from holdfast.events.standings import GroupFailed, GroupState, NodeState
from holdfast.failover_decider.status.events import publications
from holdfast.failover_decider.status.summary import (
    BLOCKED_AFTER,
    STEADY,
    ChangeTracker,
    VolumeSummary,
)
from holdfast.structs import replace
from tests.support.decider_world import TIMING
from tests.support.publishing_world import PublishingWorld
from tests.unit.failover_decider import test_copies

INCIDENTS = (IncidentOpened, IncidentUpdated, IncidentResolved)


@pytest.fixture
def world() -> PublishingWorld:
    made = PublishingWorld()
    made.run(15.0)
    assert made.standings() == [("starting", "alpha"), ("active", "alpha")]
    assert made.of(*INCIDENTS) == []
    assert {data.node: data.state for data in made.of(NodeState)} == dict.fromkeys(
        ("alpha", "beta"), "alive"
    )
    made.published.clear()
    return made


def test_a_lost_host_is_one_incident_from_its_signal_to_the_repair(world: PublishingWorld) -> None:
    world.kill("alpha")
    world.run(30.0)
    opened, *updated, resolved = world.of(*INCIDENTS)
    assert isinstance(opened, IncidentOpened)
    assert isinstance(resolved, IncidentResolved)
    assert all(isinstance(one, IncidentUpdated) for one in updated)
    assert {one.key for one in [opened, *updated, resolved]} == {opened.key}
    assert opened.key in {draft.correlation for _, _, draft in world.drafts}
    assert (resolved.state, resolved.node) == ("active", "beta")
    assert world.standings()[-1] == ("active", "beta")
    assert world.last["node/alpha"].state == "dead"  # type: ignore[attr-defined]


@pytest.mark.parametrize(
    "ordered",
    [
        lambda world: world.ask("switchover", "beta"),
        lambda world: world.ask("stop"),
        lambda world: world.shut_down("alpha"),
    ],
)
def test_what_was_asked_for_is_no_incident(
    world: PublishingWorld, ordered: Callable[[PublishingWorld], object]
) -> None:
    ordered(world)
    world.run(30.0)
    assert world.of(*INCIDENTS) == []
    assert not {"failed", "down", "recovering"} & {state for state, _ in world.standings()}
    assert world.standings()[-1][0] in ("active", "stopped")


def test_a_pulse_from_before_the_end_of_the_start_is_no_incident(world: PublishingWorld) -> None:
    world.report("alpha", "starting")
    world.run(1.0)
    world.report("alpha", "active")
    world.run(1.0)
    assert world.standings() == [("starting", "alpha"), ("active", "alpha")]
    assert world.of(*INCIDENTS) == []


def test_an_operator_who_repairs_it_ends_the_same_incident(world: PublishingWorld) -> None:
    for host in world.hosts.values():
        host.start_fails = True
    world.report("alpha", "failed")
    world.run(20.0)
    assert world.standings()[-1] == ("down", None)
    assert world.of(GroupFailed) == [], "that it is held says it"
    assert world.of(*INCIDENTS)[-1].severity == "critical"
    for host in world.hosts.values():
        host.start_fails = False
    world.start_decider(world.leader())  # whoever leads next knows of it
    world.run(10.0)
    world.ask("start")
    world.run(20.0)
    told = world.of(*INCIDENTS)
    assert len({one.key for one in told}) == 1
    assert [type(one) for one in told].count(IncidentOpened) == 1
    assert isinstance(told[-1], IncidentResolved)


def test_what_no_node_may_run_is_down_though_its_owner_has_not_changed(
    world: PublishingWorld,
) -> None:
    world.kill("beta")
    world.run(10.0)
    world.report("alpha", "failed")
    world.run(5.0)
    assert world.standings()[-1] == ("down", "alpha")
    (failed,) = world.of(GroupFailed)
    assert "no node may run it" in failed.reason


@pytest.mark.parametrize("waits_for", ["its probes", "its boot"])
def test_a_group_is_not_given_up_while_the_other_host_starts(
    world: PublishingWorld, waits_for: str
) -> None:
    world.kill("beta")
    world.run(10.0)
    world.boot("beta", finds="unknown")
    world.hosts["beta"].booting = "it waits for its disks" if waits_for == "its boot" else ""
    world.run(1.0)
    world.report("alpha", "failed")
    world.run(5.0)
    assert world.standings()[-1][0] in ("failed", "starting")
    world.hosts["beta"].booting = ""
    world.report("beta", "stopped")
    world.run(10.0)
    assert world.standings()[-1] == ("active", "beta")
    assert world.of(GroupFailed) == []
    assert {one.severity for one in world.of(IncidentOpened, IncidentUpdated)} == {"warning"}


def test_a_host_whose_start_does_not_end_is_not_waited_for(world: PublishingWorld) -> None:
    world.kill("beta")
    world.run(10.0)
    world.boot("beta", finds="unknown")
    world.run(1.0)
    world.report("alpha", "failed")
    world.run(25.0)
    assert world.standings()[-1] == ("down", None)
    assert world.of(*INCIDENTS)[-1].command == "holdfast start g0"


def test_a_local_restart_is_told_with_its_incident(world: PublishingWorld) -> None:
    world.report("alpha", "recovering")
    world.run(0.5)
    (opened,) = world.of(*INCIDENTS)
    assert world.last["group/g0"].incident == opened.key  # type: ignore[attr-defined]
    world.report("alpha", "active")
    world.run(0.5)
    active = world.of(GroupState)[-1]
    assert (active.state, active.incident) == ("active", opened.key)
    world.run(STEADY)
    assert isinstance(world.of(*INCIDENTS)[-1], IncidentResolved)
    assert world.last["group/g0"] == replace(active, incident=None)


@pytest.mark.parametrize(("probe", "state"), [("http-0", "failed"), ("paused", "degraded")])
def test_an_incident_is_resolved_only_when_all_of_the_group_is_well(world, probe, state):
    about = {"entity": "resource/g0/p", "layer": Layer.APPLICATION}
    world.finds("alpha", probe, state, **about)
    world.report("alpha", "recovering")
    world.run(0.5)
    world.report("alpha", "active")
    world.run(4 * STEADY)
    assert world.of(IncidentResolved) == []
    world.finds("alpha", probe, "ok", **about)
    world.run(STEADY + 2)
    (resolved,) = world.of(IncidentResolved)
    assert resolved.lasted > 3 * STEADY


def test_a_program_that_ends_after_each_start_is_one_incident(world: PublishingWorld) -> None:
    for _ in range(3):
        world.report("alpha", "recovering")
        world.run(0.5)
        world.report("alpha", "active")
        world.run(0.5)
    world.run(STEADY)
    told = world.of(*INCIDENTS)
    assert len({one.key for one in told}) == 1
    assert [type(one) for one in told].count(IncidentResolved) == 1


def test_a_silent_host_that_comes_back_is_none(world: PublishingWorld) -> None:
    world.hosts["alpha"].cut_off = True
    world.run(3.0)
    assert world.standings() == [("unknown", "alpha")]
    world.hosts["alpha"].cut_off = False
    world.run(3.0)
    assert world.standings() == [("unknown", "alpha"), ("active", "alpha")]
    assert world.of(*INCIDENTS) == []


def test_an_outage_counts_from_the_last_sign_of_life_as_the_move_does(
    world: PublishingWorld,
) -> None:
    world.kill("alpha")
    world.run(30.0)
    (resolved,) = world.of(IncidentResolved)
    moved = world.emitted(MoveCompleted)[-1]
    assert moved.phases["suspect"] >= TIMING.suspect_after
    assert resolved.lasted == pytest.approx(moved.total, abs=0.002)


def test_a_host_that_crashes_and_boots_at_once_is_an_outage(world: PublishingWorld) -> None:
    world.fence_says["alpha"] = lambda _: ("on", "")
    world.kill("alpha")
    killed = world.now
    world.run(3.0)
    world.boot("alpha")
    world.run(30.0)
    assert world.emitted(DecisionMade)[-1].rule == "owner_rebooted"
    (resolved,) = world.of(IncidentResolved)
    (served,) = [
        at for at, _, draft in world.drafts if isinstance(draft.data, MoveCompleted) and at > killed
    ]
    assert resolved.lasted == pytest.approx(served - killed, abs=0.5)


def test_to_wait_for_a_required_group_in_a_shutdown_is_no_incident() -> None:
    world = PublishingWorld(policies={"g0": {}, "g1": {"requires": ["g0"]}})
    world.run(15.0)
    world.shut_down("alpha")
    world.run(30.0)
    (held,) = world.emitted(GroupHeld)
    assert severity(held) == "info"
    assert world.record("g1").owner == "beta"
    assert world.of(*INCIDENTS) == []


def test_a_frozen_volume_is_critical_only_when_that_lasts() -> None:
    frozen = test_copies.copy("in_sync", role="primary", in_sync=["alpha"], frozen="beta is silent")
    state, noticed = test_copies.state(test_copies.cluster(), frozen, None), ChangeTracker()

    def published(now: float) -> list[str]:
        heard = replace(state, nodes={n: replace(v, heard=now) for n, v in state.nodes.items()})
        volumes = [one for one in noticed.changes(heard, now) if isinstance(one, VolumeSummary)]
        return [
            severity(told.data) for one in volumes for told in publications(one, None, None, "", "")
        ]

    assert published(test_copies.NOW) == ["info"]
    assert published(test_copies.NOW + BLOCKED_AFTER - 1) == []
    assert published(test_copies.NOW + BLOCKED_AFTER) == ["critical"]
