"""A decider takes a new configuration over as it runs: what is new starts, the rest goes on."""

from pathlib import Path
from unittest.mock import patch

import msgspec
import pytest

from holdfast.config.model import ClusterFile
from holdfast.events.ownership import DecisionMade
from holdfast.failover_decider.core.requests.configuration import objection
from holdfast.ownership import Phase
from holdfast.wire import Begun
from tests.support import decider_world
from tests.support.decider_world import World, cluster
from tests.support.recorded import Recordings


def at_rest(file: ClusterFile) -> World:
    world = World(file)
    world.run(20.0)
    assert world.record("g0").phase == Phase.ACTIVE
    return world


@pytest.mark.parametrize("leader_dies", [False, True])
def test_a_new_group_starts_once_its_hands_know_it(leader_dies: bool) -> None:
    world = at_rest(cluster(groups=1))
    before, since = world.record("g0"), world.now
    world.configure(cluster(groups=2), hands_after=3.0)
    if leader_dies:
        world.deciders[world.leader() or ""] = None
    world.run(2.9)
    assert not [group for _, sent in world.sent for group in [sent.group] if group == "g1"]
    world.run(20.0)
    assert world.record("g1").phase == Phase.ACTIVE
    assert world.record("g0") == before
    assert [one.group for one in world.emitted(DecisionMade, since)] == ["g1"]


def test_hands_that_never_take_it_over_keep_nobody_waiting_for_ever() -> None:
    world = at_rest(cluster(groups=1))
    world.configure(cluster(groups=2), hands_after=1000.0)
    world.deaf.add("alpha")
    world.run(9.0)
    assert "g1" not in world.records
    world.run(15.0)
    assert "g1" in world.records


def test_a_group_that_was_stopped_and_removed_comes_back_stopped() -> None:
    world = at_rest(cluster(groups=2))
    assert isinstance(world.ask("stop", group="g1"), Begun)
    world.run(5.0)
    stopped = world.record("g1")
    assert stopped.ordered_down
    world.configure(cluster(groups=1))
    world.run(10.0)
    world.configure(cluster(groups=2))
    world.run(30.0)
    assert world.record("g1") == stopped
    assert isinstance(world.ask("start", group="g1"), Begun)
    world.run(5.0)
    assert world.record("g1").phase == Phase.ACTIVE
    assert world.record("g1").epoch > stopped.epoch


def test_it_is_refused_while_a_group_that_it_lacks_may_run() -> None:
    world = at_rest(cluster(groups=2))
    fewer, state = cluster(groups=1), world.deciders[world.leader() or ""]
    assert state is not None
    assert "holdfast stop g1" in objection(state, world.file, fewer)
    world.ask("stop", group="g1")
    world.run(5.0)
    state = world.deciders[world.leader() or ""]
    assert state is not None
    assert objection(state, world.file, fewer) == ""


def test_it_is_refused_when_it_changes_who_votes_or_what_a_loss_costs() -> None:
    world = at_rest(cluster(groups=1))
    state = world.deciders[world.leader() or ""]
    assert state is not None
    voters = msgspec.structs.replace(world.file.cluster, voters=["alpha", "beta", "delta"])
    other = msgspec.structs.replace(world.file, cluster=voters)
    assert "holdfast voters set" in objection(state, world.file, other)
    room = {"alpha": {"capacity": 8}, "beta": {"capacity": 7}}
    strict = {"g0": {"load": 4}}
    before = cluster(policies=strict, of_nodes=room)
    enforce = msgspec.structs.replace(before.cluster, admission="enforce")
    before = msgspec.structs.replace(before, cluster=enforce)
    after = cluster(policies={**strict, "g1": {"load": 4}}, of_nodes=room)
    after = msgspec.structs.replace(after, cluster=enforce)
    assert "could not survive" in objection(state, before, after)


async def test_the_journal_has_it_and_a_replay_is_exact(tmp_path: Path) -> None:
    recordings = Recordings(tmp_path, 64 * 1024 * 1024)
    with patch.object(decider_world, "decide", recordings.decide):
        world = at_rest(cluster(groups=1))
        world.configure(cluster(groups=3))
        world.run(10.0)
    assert world.record("g2").phase == Phase.ACTIVE
    for replay in (await recordings.close()).values():
        assert replay.same
        assert replay.readable
