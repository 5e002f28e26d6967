"""Signal, diagnosis, decision; and the moves that a diagnosis begins while a group still serves."""

import msgspec
import pytest

from holdfast.config.check import problems
from holdfast.config.model import ClusterFile
from holdfast.events.fields import Layer
from holdfast.events.health import CauseDiagnosed
from holdfast.events.incidents import IncidentOpened, IncidentResolved
from holdfast.events.ownership import DecisionMade, DecisionRefused
from holdfast.events.sentences import sentence
from holdfast.failover_decider.core.rules.precautions import NEW_LEADER_WAITS
from holdfast.failover_decider.whatif.prediction import predict
from holdfast.structs import replace
from holdfast.wire.pulses import Diagnosed
from tests.support.decider_world import World, cluster
from tests.support.publishing_world import PublishingWorld
from tests.unit.failover_decider.test_whatif import decided, foretold, snapshots

RESOURCE = "resource/g0/p"
THREE = ("alpha", "beta", "delta")


def with_monitor(file: ClusterFile, **keys: object) -> ClusterFile:
    return replace(file, monitor=msgspec.structs.replace(file.monitor, **keys))


def running(file: ClusterFile | None = None) -> World:
    """The groups run on alpha, whose decider has led for long enough to take precautions."""
    world = World(file or cluster())
    world.run(1.0)
    leader = world.deciders["alpha"]
    assert leader is not None
    world.deciders["alpha"] = replace(leader, leading_since=world.now - NEW_LEADER_WAITS)
    world.drafts.clear()
    return world


def moves(world: World) -> list[tuple[str, str, str | None]]:
    return [(one.group, one.rule, one.target) for one in world.emitted(DecisionMade)]


def refusals(world: World) -> list[str]:
    return [one.rule for one in world.emitted(DecisionRefused)]


def causes(world: World) -> list[tuple[str, str]]:
    return [(one.cause, one.response) for one in world.emitted(CauseDiagnosed)]


def test_a_lost_host_is_diagnosed_once_in_the_step_of_the_decisions() -> None:
    world = running(cluster(groups=2))
    world.kill("alpha")
    world.run(3.0)
    ((at, diagnosis),) = [(t, d) for t, _, d in world.drafts if isinstance(d.data, CauseDiagnosed)]
    made = [
        (t, d.cause, d.incident) for t, _, d in world.drafts if isinstance(d.data, DecisionMade)
    ]
    assert made == [(at, diagnosis.id, diagnosis.incident)] * 2
    assert diagnosis.data.signals == [diagnosis.incident]


@pytest.mark.parametrize("by_recovery", [True, False])
def test_an_incident_carries_the_cause_whoever_named_it(by_recovery: bool) -> None:
    world = PublishingWorld()
    world.run(2.0)
    world.report("alpha", "failed")
    reports = world.hosts["alpha"].groups
    if by_recovery:
        event = reports["g0"].incident
        named = Diagnosed(cause="memory_limit", signal=event, event=event, incident=event)
        reports["g0"] = replace(reports["g0"], diagnosed=named)
    world.run(7.0)
    cause = "memory_limit" if by_recovery else "application"
    opened, resolved = world.of(IncidentOpened, IncidentResolved)
    # The leader names a cause with its decision, which waits for the target's preflight.
    assert (opened.cause, resolved.cause) == (cause if by_recovery else "", cause)
    assert f"(cause: {cause.replace('_', ' ')})" in sentence(resolved, "group/g0")
    assert len(causes(world)) == (not by_recovery)


def test_report_only_names_the_cause_once_and_moves_nothing() -> None:
    world = running(with_monitor(cluster(groups=2), report_only=["hardware_failing"]))
    world.finds("alpha", "smart-sda")
    world.run(7.0)
    assert (moves(world), causes(world)) == ([], [("hardware_failing", "report")])


@pytest.mark.parametrize(
    ("name", "cure"), [("hardware_failling", "`hardware_failing`"), ("host_lost", "maintenance")]
)
def test_report_only_takes_only_optional_causes(name: str, cure: str) -> None:
    file = with_monitor(cluster(), report_only=["application", name])
    (problem,) = [one for one in problems(file) if one.key.startswith("monitor")]
    assert problem.key == "monitor.report_only[1]"
    assert cure in problem.cure


def test_a_fault_of_every_host_is_named_once_also_by_the_next_leader() -> None:
    world = running(cluster(groups=2, nodes=THREE))
    for node in THREE:
        world.finds(node, "bmc-inlet")
    world.run(16.0)
    world.deciders["alpha"] = None
    world.run(7.0)
    assert world.leader() == "beta"
    assert (moves(world), causes(world)) == ([], [("every_host", "report")])


def test_the_next_leader_begins_no_second_precaution() -> None:
    world = running(cluster(groups=2))
    world.hosts["beta"].start_hangs = True
    world.finds("alpha", "smart-sda")
    world.run(6.0)
    world.deciders["alpha"] = None
    world.run(NEW_LEADER_WAITS + 7.0)
    assert moves(world) == [("g0", "host_failing", "beta")]
    world.hosts["beta"].start_hangs = False
    world.run(1.0)
    assert moves(world)[1:] == [("g1", "host_failing", "beta")]


def test_a_stop_without_effect_is_not_repeated_until_an_operator_clears_it() -> None:
    world = running()
    world.hosts["alpha"].stop_has_no_effect = True
    world.finds("alpha", "smart-sda")
    world.run(7.0)
    assert (len(moves(world)), refusals(world)) == (1, ["precaution_tried"])
    world.hosts["alpha"].stop_has_no_effect = False
    world.clear("group", "g0")
    world.run(1.0)
    assert world.record().owner == "beta"


def test_a_target_that_fails_its_preflight_is_refused_once() -> None:
    world = running()
    world.hosts["beta"].unable["g0"] = "a program is missing"
    world.finds("alpha", "smart-sda")
    world.run(17.0)
    assert (moves(world), refusals(world), len(causes(world))) == ([], ["no_sound_host"], 1)


def test_what_is_unmanaged_or_in_maintenance_stays() -> None:
    world = running(cluster(groups=3))
    reports = world.hosts["alpha"].groups
    reports["g0"] = replace(reports["g0"], unmanaged=["p"])
    world.maintain("group", "g1")
    world.finds("alpha", "smart-sda")
    world.run(7.0)
    assert moves(world) == [("g2", "host_failing", "beta")]


def test_a_group_does_not_return_to_a_fault_that_only_it_showed() -> None:
    world = running(cluster(policies={"g0": {"failback": "automatic", "failback_after": 1.0}}))
    world.finds("alpha", "qemu", entity=RESOURCE)
    world.run(6.0)
    world.finds("alpha", "qemu", "ok", entity=RESOURCE)
    world.finds("beta", "qemu", entity=RESOURCE)
    world.run(7.0)
    world.finds("beta", "qemu", "ok", entity=RESOURCE)
    world.run(2.0)
    assert (moves(world), refusals(world)) == ([("g0", "host_failing", "beta")], ["no_sound_host"])


def test_a_precaution_counts_towards_max_moves() -> None:
    world = running(cluster(nodes=THREE, policies={"g0": {"max_moves": 1}}))
    world.finds("alpha", "smart-sda")
    world.run(6.0)
    world.finds("beta", "smart-sda")
    world.run(6.0)
    assert (len(moves(world)), refusals(world), len(causes(world))) == (1, ["moved_too_often"], 2)


def test_an_operators_switchover_to_a_failing_host_is_not_undone() -> None:
    world = running()
    world.finds("beta", "smart-sda")
    world.run(1.0)
    world.ask("switchover", "beta")
    world.run(6.0)
    assert (world.record().owner, refusals(world)) == ("beta", ["precaution_tried"])


def test_a_failing_host_is_the_last_choice_but_a_choice() -> None:
    world = running(cluster(nodes=THREE))
    world.finds("beta", "smart-sda")
    world.finds("delta", "raid-md0", "degraded")
    world.run(1.0)
    world.report("alpha", "failed")
    world.run(1.0)
    world.maintain("node", "alpha")
    world.report("delta", "failed")
    world.run(1.0)
    assert [target for *_, target in moves(world)] == ["delta", "beta"]


def test_whatif_waits_for_the_boards_of_the_other_hosts_too() -> None:
    world = running(with_monitor(cluster(), interval=0.75))
    world.finds("alpha", "bmc-psu")
    world.run(0.5)
    prediction = predict("witness gamma lost", snapshots(world))
    assert foretold(prediction) == [("g0", "host_failing", "switchover", "alpha", "beta")]
    world.run(23.0)
    assert decided(world, 0.0) == foretold(prediction)


def test_a_precaution_waits_while_a_person_has_the_service_stopped():
    world, about = running(), {"entity": RESOURCE, "layer": Layer.APPLICATION}
    world.finds("alpha", "left-down", "degraded", **about)
    world.finds("alpha", "smart-sda")
    world.run(30.0)
    assert moves(world) == []
    world.finds("alpha", "left-down", "ok", **about)
    world.run(10.0)
    assert moves(world) == [("g0", "host_failing", "beta")]
