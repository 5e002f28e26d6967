"""Planned moves are refused for known findings. The scenarios show each rule's timeline."""

import pytest

from holdfast.client.findings import degradations
from holdfast.codes import Code
from holdfast.console.deploy.preflight import Restart, obstacles
from holdfast.events.fields import Layer, resource_entity
from holdfast.events.ownership import DecisionMade
from holdfast.failover_decider.core.messages import GroupAsked
from holdfast.failover_decider.status.reply import status
from holdfast.failover_decider.whatif.prediction import predict
from holdfast.structs import replace
from holdfast.wire import Begun, GroupRequest, Refused, StatusReply
from holdfast.wire.rehearsals import Standing
from holdfast.wire.requests import Seen
from tests.support.decider_world import World, cluster
from tests.support.rehearsed import rehearsed
from tests.unit.failover_decider.test_whatif import snapshots


def started(**more) -> World:
    world = World(cluster(**more))
    world.run(15.0)
    return world


def keep_data(world: World, group: str = "g0", data: str = "/srv/uploads") -> None:
    world.hosts["alpha"].local_data[group] = {"p": data}
    world.run(1.0)


def fail_rehearsal(world: World, group: str = "g0", node: str = "beta") -> None:
    reports = world.hosts[node].groups
    reports[group] = rehearsed(reports[group], Standing(outcome="failed", reason="it exited"))
    world.run(1.0)


def confuse_ids(world: World, group: str = "g0", node: str = "beta") -> None:
    reports = world.hosts[node].groups
    reports[group] = replace(reports[group], id_conflict="1000 is ann on alpha but bob on beta")
    world.run(1.0)


def stop_by_hand(world: World, group: str = "g0") -> None:
    entity = resource_entity(group, "p")
    world.finds("alpha", "left-down", "degraded", entity=entity, layer=Layer.APPLICATION)
    world.run(1.0)


def add_job(world: World, group: str = "g0") -> None:
    reports = world.hosts["alpha"].groups
    reports[group] = replace(reports[group], jobs="on alpha, /etc/cron.d/mirror uses /srv")
    world.run(1.0)


def stop(world: World) -> None:
    world.ask("stop")
    world.run(2.0)


def switch_over(world: World, **how) -> Begun | Refused:
    request = GroupRequest(action="switchover", group="g0", operator="ann", **how)
    return world._asked(GroupAsked(1, request))


def now(world: World) -> StatusReply:
    return status(world.deciders[world.leader()], world.now)


AGAINST_STARTS = [
    (keep_data, Code.DATA_STAYS),
    (fail_rehearsal, Code.REHEARSAL_FAILED),
    (confuse_ids, Code.IDS_DIFFER),
]
EACH_FINDING = pytest.mark.parametrize(
    ("harm", "code"), [*AGAINST_STARTS, (stop_by_hand, Code.LEFT_DOWN), (add_job, Code.JOB_STAYS)]
)


@EACH_FINDING
def test_a_switchover_is_refused_as_predicted_and_a_forced_one_is_logged(harm, code):
    world = started()
    harm(world)
    predicted, orders = predict("switchover g0", snapshots(world)), len(world.sent)
    refused = switch_over(world)
    world.run(2.0)
    assert (refused.code, len(world.sent)) == (code, orders)
    assert predicted.answer == f"refused: {refused.reason}"
    assert not now(world).groups[0].reason

    assert isinstance(switch_over(world, anyway=True), Begun)
    world.run(2.0)
    assert (world.record().owner, world.emitted(DecisionMade)[-1].despite) == ("beta", [code])


@EACH_FINDING
def test_a_drain_is_refused_before_its_first_move(harm, code):
    world = started(groups=3)
    harm(world, "g2")
    predicted = predict("drain alpha", snapshots(world))
    refused = world.maintain("node", "alpha", drain=True)
    world.run(2.0)
    assert (refused.code, now(world).marks, predicted.decisions) == (code, [], [])
    assert predicted.answer == f"refused: {refused.reason}"
    assert isinstance(world.maintain("node", "alpha", drain=True, anyway=True), Begun)


def test_a_drain_counts_the_room_that_its_earlier_moves_take():
    loads = {"g0": {"load": 1}, "g1": {"load": 1}}
    nodes = ("alpha", "beta", "delta")
    world = started(nodes=nodes, policies=loads, of_nodes={"beta": {"capacity": 1}})
    fail_rehearsal(world, "g1", "delta")
    assert world.maintain("node", "alpha", drain=True).code == Code.REHEARSAL_FAILED


@EACH_FINDING
def test_a_rollout_that_must_move_groups_does_not_begin(harm, code):
    world = started()
    harm(world)

    def refusals(*, empties=True, anyway=False):
        restarts = [Restart(place="alpha", services=["recovery"], empties=empties)]
        return [one.key for one in obstacles(restarts, now(world), may_move=True, anyway=anyway)]

    assert refusals() == ["groups.g0"]
    assert refusals(anyway=True) == refusals(empties=False) == []


def test_status_fails_for_data_on_a_former_owner_until_it_is_settled():
    world = started()
    keep_data(world)
    world.kill("alpha")
    world.run(10.0)
    assert (world.record().owner, now(world).groups[0].stranded) == ("beta", {"p": "alpha"})

    world.boot("alpha")
    for place in world.deciders:
        world.start_decider(place)
    world.run(30.0)
    (problem,) = degradations(now(world))
    assert "`holdfast switchover g0 --to alpha`" in problem
    assert predict("switchover g0 to alpha", snapshots(world)).answer == "begun"

    world.hosts["alpha"].local_data.clear()
    world.run(1.0)
    assert not list(degradations(now(world)))


def test_a_stopped_group_starts_where_its_data_is():
    world = started()
    world.ask("switchover", "beta")
    world.run(2.0)
    world.hosts["beta"].local_data["g0"] = {"p": "/srv/uploads"}
    world.ask("stop")
    world.run(2.0)
    assert world.ask("start").target == "beta"


def test_a_group_that_is_enabled_again_starts_where_its_data_is():
    world = started()
    world.ask("switchover", "beta")
    world.run(2.0)
    world.hosts["beta"].local_data["g0"] = {"p": "/srv/uploads"}
    for enabled, owner in ((False, None), (True, "beta")):
        world.configure(cluster(policies={"g0": {"enabled": enabled}}))
        world.run(20.0)
        assert world.record().owner == owner


@pytest.mark.parametrize(("harm", "code"), AGAINST_STARTS)
def test_a_stop_and_a_start_elsewhere_is_refused_like_a_switchover(harm, code):
    world = started()
    stop(world)
    harm(world)
    refused = world.ask("start", "beta")
    assert refused.code == code
    assert "`holdfast start g0 --on beta --force`" in refused.reason
    assert now(world).groups[0].stopped_by_operator

    forced = GroupRequest(action="start", group="g0", target="beta", operator="ann", anyway=True)
    assert isinstance(world._asked(GroupAsked(1, forced)), Begun)
    world.run(2.0)
    assert (world.record().owner, world.emitted(DecisionMade)[-1].despite) == ("beta", [code])


def test_a_stopped_group_leaves_its_data_only_if_that_node_is_down():
    world = started()
    keep_data(world)
    stop(world)
    world.maintain("node", "alpha", drain=True)
    world.run(1.0)
    assert world.ask("start").code == Code.DATA_STAYS
    world.kill("alpha")
    world.run(10.0)
    assert world.ask("start").target == "beta"


@pytest.mark.parametrize("probe", ["server-errors-1", "http-1", "left-down"])
def test_a_fault_of_a_resource_is_only_a_note_while_its_group_is_in_maintenance(probe):
    world = started(groups=2)
    entity = resource_entity("g0", "p")
    world.finds("alpha", probe, "degraded", entity=entity, layer=Layer.APPLICATION)
    for group, problems in (("g1", 1), ("g0", 0)):
        world.maintain("group", group)
        world.run(1.0)
        assert len(list(degradations(now(world)))) == problems


def test_a_request_for_what_a_person_saw_is_refused_after_a_move_there_and_back():
    world = started()
    epoch = world.record().epoch
    for node in "beta", "alpha":
        world.ask("switchover", node)
        world.run(2.0)
        stale = switch_over(world, seen=Seen(owner="alpha", epoch=epoch))
        assert stale.code == Code.MOVED_MEANWHILE
        drain = world.maintain("node", "alpha", drain=True, seen={"g0": epoch})
        assert drain.code == Code.MOVED_MEANWHILE
    assert world.maintain("node", "alpha", drain=True, seen={}).code == Code.MOVED_MEANWHILE
    fresh = {"g0": world.record().epoch}
    assert isinstance(world.maintain("node", "alpha", drain=True, seen=fresh), Begun)
