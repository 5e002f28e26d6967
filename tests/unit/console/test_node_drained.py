"""A host that is drained: nothing comes, everything leaves in order, and nobody is left alone."""

from typing import Any

import pytest

from holdfast.client.draining import Drained, next_groups, outcome_of
from holdfast.client.findings import findings
from holdfast.events.ownership import FenceStarted
from holdfast.failover_decider.status.reply import status
from holdfast.ownership import Phase
from holdfast.wire import Begun, Refused, StatusReply
from tests.support.decider_world import World, cluster


def running(policies: dict[str, dict[str, Any]]) -> World:
    """Groups that came to rest on alpha, where they prefer to be."""
    world = World(cluster(policies=policies))
    world.run(20.0)
    assert {world.record(group).owner for group in policies} == {"alpha"}
    return world


def seen(world: World) -> StatusReply:
    state = world.deciders[world.leader() or ""]
    assert state is not None
    return status(state, world.now)


def drained(world: World, parallel: int = 1) -> Drained:
    """What the command does, on virtual time."""
    assert isinstance(world.maintain("node", "alpha", drain=True), Begun)
    world.run(1.0)
    tried: dict[str, frozenset[str]] = {}
    why: dict[str, str] = {}
    while groups := next_groups(seen(world), "alpha", tried)[:parallel]:
        here = [one.group for one in seen(world).groups if one.owner == "alpha"]
        for group in groups:
            tried[group.group] = frozenset(here)
            reply = world.ask("switchover", group=group.group)
            why[group.group] = reply.reason if isinstance(reply, Refused) else ""
        world.run(6.0)
    return outcome_of(seen(world), "alpha", "", why)


@pytest.mark.parametrize("parallel", [1, 3])
def test_everything_leaves_also_what_stays_with_another_group(parallel: int) -> None:
    world = running({"g0": {"together_with": ["g1"]}, "g1": {}, "g2": {}})
    outcome = drained(world, parallel)
    assert outcome.moved == {"g0": "beta", "g1": "beta", "g2": "beta"}
    assert outcome.empty
    world.run(60.0)
    assert {world.record(group).owner for group in ("g0", "g1", "g2")} == {"beta"}
    assert world.active_overlaps == []


def test_what_can_go_nowhere_runs_on_and_is_named() -> None:
    world = running({"g0": {"nodes": ["alpha"]}, "g1": {}})
    before = world.record("g0")
    outcome = drained(world)
    assert outcome.moved == {"g1": "beta"}
    assert list(outcome.left) == ["g0"]
    assert "no node may run it" in outcome.left["g0"]
    assert not outcome.empty
    assert world.record("g0") == before, "it was not touched"


@pytest.mark.parametrize("lost", [False, True])
def test_what_runs_there_still_is_moved_when_it_fails(lost: bool) -> None:
    """A command that was cut short leaves no group without help, as other maintenance would."""
    world = running({"g0": {}, "g1": {}})
    assert isinstance(world.maintain("node", "alpha", drain=True), Begun)
    world.run(1.0)
    if lost:
        world.kill("alpha")
    else:
        world.report("alpha", "failed")
    world.run(30.0)
    assert (world.record().owner, world.record().phase) == ("beta", Phase.ACTIVE)
    assert world.active_overlaps == []


def test_nothing_is_placed_there_until_it_is_ready() -> None:
    world = running({"g0": {}})
    drained(world)
    refused = world.ask("switchover", "alpha")
    assert isinstance(refused, Refused)
    assert "it is in maintenance" in refused.reason
    world.report("beta", "failed")
    world.run(20.0)
    assert world.record().owner == "beta"
    (said,) = [one.text for one in findings(seen(world)) if "kept empty" in one.text]
    assert "node alpha" in said
    world.maintain("node", "alpha", on=False)
    world.run(1.0)
    assert isinstance(world.ask("switchover", "alpha"), Begun)
    world.run(10.0)
    assert (world.record().owner, world.record().phase) == ("alpha", Phase.ACTIVE)


def test_only_a_node_can_be_drained() -> None:
    world = running({"g0": {}})
    assert isinstance(world.maintain("cluster", "w", drain=True), Refused)
    assert isinstance(world.maintain("group", "g0", drain=True), Refused)


@pytest.mark.parametrize("drain", [True, False])
def test_a_host_is_switched_off_for_a_failed_stop_only_if_the_others_there_would_move(
    drain: bool,
) -> None:
    world = running({"g0": {}, "g1": {}})
    assert isinstance(world.maintain("node", "alpha", drain=drain), Begun)
    world.run(1.0)
    world.hosts["alpha"].stop_fails = True
    since = world.now
    assert isinstance(world.ask("switchover"), Begun)
    world.run(30.0)
    off = [one for one in world.emitted(FenceStarted, since) if one.action == "off"]
    assert bool(off) == drain
    if drain:
        assert world.record("g1").owner == "beta"
    else:
        assert "g1 would stay down" in world.record().reason
        assert world.hosts["alpha"].groups["g1"].state == "active"
