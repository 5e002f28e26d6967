"""A group that is down is tried again by itself; a start that is slow and lives goes on."""

import itertools

import pytest

from holdfast.client.findings import findings
from holdfast.events.ownership import DecisionMade, FenceStarted, GroupHeld
from holdfast.events.policies import QuarantineBegan
from holdfast.failover_decider.core.messages import PreflightDone
from holdfast.failover_decider.status.reply import status
from holdfast.ownership import Phase
from holdfast.wire import Begun, GroupReport, PreflightReply, Refused
from tests.support.decider_world import World, cluster


def running(**changes: object) -> World:
    world = World(cluster(**changes))  # type: ignore[arg-type]
    world.run(10.0)
    assert world.record().phase == Phase.ACTIVE
    return world


def fails_everywhere(world: World) -> None:
    for host in world.hosts.values():
        host.start_fails = True
    world.report("alpha", "failed")


def tries(world: World) -> list[float]:
    """When it was tried again."""
    return [
        at
        for at, _, draft in world.drafts
        if isinstance(draft.data, DecisionMade) and draft.data.rule == "tried_again"
    ]


@pytest.mark.slow
def test_what_fails_everywhere_is_tried_for_ever_and_ever_more_rarely() -> None:
    world = running()
    fails_everywhere(world)
    world.run(2000.0)
    times = tries(world)
    pauses = [round(b - a) for a, b in itertools.pairwise(times)]
    assert pauses == sorted(pauses)
    assert 19.0 < pauses[0] < 25.0
    assert 295.0 < pauses[-1] < 305.0
    assert world.record().phase in (Phase.HELD, Phase.STARTING)


def test_it_comes_back_where_it_ran_last_when_the_cause_is_gone() -> None:
    world = running()
    fails_everywhere(world)
    world.run(100.0)
    for host in world.hosts.values():
        host.start_fails = False
    world.run(90.0)
    assert (world.record().owner, world.record().phase) == ("alpha", Phase.ACTIVE)


def test_who_waits_is_told_what_failed_and_when_it_is_tried_next() -> None:
    world = running()
    fails_everywhere(world)
    world.run(5.0)
    assert "last it failed on beta" in world.emitted(GroupHeld)[-1].reason
    leader = world.deciders[world.leader() or ""]
    assert leader is not None
    (group,) = status(leader, world.now).groups
    assert "tried again in" in group.reason
    assert "`holdfast start g0`" in group.reason


def test_broken_scripts_put_no_node_into_quarantine() -> None:
    world = running(of_nodes={name: {"max_failures": 2} for name in ("alpha", "beta")})
    fails_everywhere(world)
    world.run(600.0)
    assert not [q for q in world.emitted(QuarantineBegan) if q.scope == "node"]


def test_the_last_living_host_is_not_ended_for_a_script() -> None:
    world = running()
    world.kill("beta")
    world.run(20.0)
    before = len([f for f in world.emitted(FenceStarted) if f.node == "alpha"])
    world.hosts["alpha"].stop_fails = True
    world.report("alpha", "failed")
    world.run(60.0)
    record = world.record()
    assert (record.phase, record.owner) == (Phase.HELD, "alpha")
    assert "alpha is not switched off: no other node could run it" in record.reason
    assert "holdfast fence confirm alpha" in record.reason
    assert len([f for f in world.emitted(FenceStarted) if f.node == "alpha"]) == before


def test_a_host_is_not_ended_for_one_group_when_another_would_be_lost() -> None:
    only = {"nodes": ["alpha"]}
    world = running(policies={"g0": {}, "g1": only})
    world.hosts["alpha"].stop_fails = True
    world.report("alpha", "failed", group="g0")
    world.run(30.0)
    assert world.record("g0").phase == Phase.HELD
    assert "g1 would have no place" in world.record("g0").reason
    assert world.record("g1").phase == Phase.ACTIVE


def test_a_host_is_ended_where_all_its_groups_have_another_place() -> None:
    world = running(groups=2)
    world.hosts["alpha"].stop_fails = True
    world.report("alpha", "failed", group="g0")
    world.run(30.0)
    assert {world.record(g).owner for g in ("g0", "g1")} == {"beta"}


def test_nobody_is_ended_for_what_shall_stay_down() -> None:
    world = running()
    world.hosts["alpha"].stop_fails = True
    world.ask("stop")
    world.run(30.0)
    assert world.record().phase == Phase.HELD
    assert not world.emitted(FenceStarted)


def test_a_stop_without_effect_ends_no_host_and_the_group_stays() -> None:
    world = running()
    world.hosts["alpha"].stop_has_no_effect = True
    world.ask("switchover")
    world.run(20.0)
    record = world.record()
    assert (record.phase, record.owner, record.epoch) == (Phase.ACTIVE, "alpha", 1)
    assert not world.emitted(FenceStarted)


# --- the hands are asked first ----------------------------------------------------------------


def asking(**changes: object) -> World:
    world = World(cluster(**changes))  # type: ignore[arg-type]
    world.run(10.0)
    return world


def look(world: World, node: str, unable: str) -> None:
    """As the leader's shell does before it gives an operator's request to the core."""
    host, leader = world.hosts[node], world.leader()
    assert leader is not None
    world.feed(leader, PreflightDone("g0", node, host.boot, PreflightReply(unable=unable)))


def test_a_target_that_could_not_run_it_stops_nothing() -> None:
    world = asking()
    look(world, "beta", "its program is missing")
    reply = world.ask("switchover")
    assert isinstance(reply, Refused)
    assert "its program is missing" in reply.reason
    world.run(5.0)
    assert (world.record().owner, world.record().epoch) == ("alpha", 1)


def test_an_owner_that_could_not_stop_it_is_not_told_to() -> None:
    world = asking()
    look(world, "alpha", "its probe exits 127")
    reply = world.ask("switchover")
    assert isinstance(reply, Refused)
    assert "could not be stopped on alpha" in reply.reason


@pytest.mark.parametrize("unable", ["", "its program is missing"])
def test_a_failback_asks_both_ends_first(unable: str) -> None:
    world = asking(policies={"g0": {"failback": "automatic", "failback_after": 20.0}})
    assert isinstance(world.ask("switchover"), Begun)
    world.run(5.0)
    world.hosts["alpha"].unable["g0"] = unable
    world.asked.clear()
    world.run(60.0)
    assert {("g0", "alpha"), ("g0", "beta")} <= set(world.asked)
    assert world.record().owner == ("beta" if unable else "alpha")
    assert world.record().epoch == (2 if unable else 3)


def test_a_node_that_cannot_run_it_is_no_choice_and_says_why() -> None:
    world = World(cluster())
    report = GroupReport(group="g0", epoch=0, state="stopped", unable="no such program")
    world.hosts["alpha"].groups["g0"] = report
    world.run(20.0)
    assert world.record().owner == "beta"
    (decision,) = world.emitted(DecisionMade)
    assert decision.alternatives[0].rejected_because == "it cannot run there: no such program"


@pytest.mark.parametrize(("unready", "owner"), [(["alpha"], "beta"), (["alpha", "beta"], "alpha")])
def test_a_node_that_is_not_ready_is_the_last_choice(unready, owner):
    world = World(cluster())
    for name in unready:
        report = GroupReport(group="g0", epoch=0, state="stopped", obstacle="port 80 is taken")
        world.hosts[name].groups["g0"] = report
    world.run(20.0)
    assert world.record().owner == owner


@pytest.mark.parametrize("stray", [False, True])
def test_an_obstacle_fails_the_status_only_if_it_is_a_stray(stray):
    world = running()
    report = GroupReport(group="g0", epoch=0, state="stopped", obstacle="db runs", stray=stray)
    world.hosts["beta"].groups["g0"] = report
    world.run(5.0)
    found = findings(status(world.deciders[world.leader()], world.now))
    assert [finding.wrong for finding in found if "db runs" in finding.text] == [stray]
