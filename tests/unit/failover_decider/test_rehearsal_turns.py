"""The standbys to which the leader offers a turn for a scheduled rehearsal."""

import pytest

from holdfast.failover_decider.core.rehearsals import turns
from holdfast.structs import replace
from holdfast.wire import GroupReport
from holdfast.wire.rehearsals import Standing
from tests.support.decider_world import World, cluster

SCHEDULED = Standing(every=120.0)
CALM = 20.0


def report(world, node, standing):
    groups = world.hosts[node].groups
    before = groups.get("g0") or GroupReport(group="g0", epoch=0, state="stopped")
    groups["g0"] = replace(before, rehearsal=standing)
    world.run(1)


def offered(world):
    return {
        node: one.groups for node, one in turns(world.deciders[world.leader()], world.now).items()
    }


@pytest.fixture
def world():
    made = World(cluster(nodes=("alpha", "beta", "delta")))
    made.run(10 + CALM)
    assert offered(made) == {}, "no node reports a schedule"
    for node in ("alpha", "beta", "delta"):
        report(made, node, SCHEDULED)
    assert offered(made) == {"beta": ["g0"], "delta": ["g0"]}
    return made


def test_only_the_leader_offers_and_nobody_has_a_turn_while_one_rehearses(world):
    others = [state for name, state in world.deciders.items() if name != world.leader()]
    assert [turns(state, world.now) for state in others] == [{}, {}]
    report(world, "beta", replace(SCHEDULED, running=True))
    assert offered(world) == {}


@pytest.mark.parametrize(
    ("scope", "name", "left"),
    [("cluster", "w", []), ("group", "g0", []), ("node", "alpha", []), ("node", "beta", ["delta"])],
)
def test_nothing_in_maintenance_is_rehearsed(world, scope, name, left):
    world.maintain(scope, name)
    world.run(1)
    assert list(offered(world)) == left


def test_a_group_that_has_just_moved_is_left_alone(world):
    world.ask("switchover", "beta")
    world.run(3)
    report(world, "delta", SCHEDULED)
    assert (world.record().owner, offered(world)) == ("beta", {})
    world.run(CALM)
    assert "delta" in offered(world)
