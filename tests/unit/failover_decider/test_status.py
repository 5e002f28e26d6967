"""What the leader tells operators of nodes that are silent, and since when a group is active."""

from datetime import UTC, datetime, timedelta

from holdfast.failover_decider.status.reply import status
from holdfast.ids import moment, uuid7
from holdfast.structs import replace
from holdfast.wire import StatusReply
from holdfast.wire.volumes import VolumePulse
from tests.support.decider_world import World, cluster


def seen(world: World) -> StatusReply:
    leader = world.deciders[world.leader() or ""]
    assert leader is not None
    return status(leader, world.now)


def test_the_maintenance_of_a_removed_group_is_not_shown() -> None:
    world = World(cluster(groups=2))
    world.run(20.0)
    world.ask("stop", group="g1")
    for group in ("g0", "g1"):
        world.run(5.0)
        world.maintain("group", group)
    world.run(1.0)
    assert [mark.name for mark in seen(world).marks] == ["g0", "g1"]
    world.configure(cluster(groups=1))
    world.run(1.0)
    assert [mark.name for mark in seen(world).marks] == ["g0"]


def test_a_lost_node_holds_no_lease_says_nothing_and_its_copy_misses_what_is_written() -> None:
    world = World(cluster())
    world.run(15.0)
    copy = VolumePulse(volume="v", standing="in_sync", role="replica", epoch=1, size=4096)
    assert [node.lease_valid for node in seen(world).nodes] == [True] * len(world.file.nodes)
    for name, decider in world.deciders.items():
        if decider is not None:
            told = {node: replace(view, volumes=(copy,)) for node, view in decider.nodes.items()}
            world.deciders[name] = replace(decider, nodes=told)
    world.kill("alpha")
    world.run(60.0)
    after = seen(world)
    alpha = next(node for node in after.nodes if node.node == "alpha")
    assert (alpha.state, alpha.lease_valid, alpha.signals) == ("dead", False, [])
    assert alpha.recovery_silent_for > 50
    assert {one.node: one.pulse.standing for one in after.volumes}["alpha"] == "behind"


def test_since_when_a_group_is_active_survives_a_change_of_leader() -> None:
    world = World(cluster())
    world.run(15.0)
    record, began = replace(world.record(), since=uuid7()), datetime.now(UTC)
    leader = world.deciders[world.leader() or ""]
    assert leader is not None
    view = replace(leader.groups["g0"], record=record)
    (group, *_) = status(replace(leader, groups={"g0": view}), world.now).groups
    assert abs(datetime.fromisoformat(group.since) - began) < timedelta(seconds=5)
    assert world.record().since, "the event that proved it is stored"


def test_only_a_uuid7_tells_a_time() -> None:
    for wrong in ("", "nonsense", "b8a1f4f0-6c5e-4d0a-9d4c-0c9c5a4f4e1d", "f" * 12 + "7" * 20):
        assert moment(wrong) is None


def test_what_a_lost_voter_said_last_is_not_shown():
    world = World(cluster())
    world.run(15.0)
    world.kill("alpha")
    world.run(20.0)
    leader = world.deciders[world.leader()]
    said = replace(leader, notices={"alpha": "outdated", "beta": "current"})
    assert status(said, world.now).notices == {"beta": "current"}
