"""`status`, `whatif` and the incidents of a group that follows a service agree with its moves."""

import pytest

from holdfast.config.model import Followed
from holdfast.events import Health
from holdfast.events.incidents import IncidentOpened, IncidentResolved
from holdfast.failover_decider.status.reply import status
from holdfast.failover_decider.whatif.prediction import predict
from tests.unit.failover_decider.test_cures import leader, started, wrong
from tests.unit.failover_decider.test_whatif import snapshots

DOWN = "haproxy.service does not run"


@pytest.fixture
def world():
    made = started(policies={"g0": {"follows": Followed(unit="haproxy")}})
    for node in made.hosts:
        made.instance(node, "g0", Health.OK)
    made.run(1.0)
    return made


def fail(world, node, state=Health.FAILED):
    world.instance(node, "g0", state, DOWN)
    world.run(1.0)


def owner(world):
    return leader(world).groups["g0"].record.owner


def test_status_fails_while_no_standby_works(world):
    fail(world, "beta")
    (finding,) = wrong(world)
    assert [loss.node for loss in status(leader(world), world.now).unbearable] == ["alpha"]
    assert DOWN in finding.text
    fail(world, "beta", Health.OK)
    assert wrong(world) == []


@pytest.mark.parametrize("node", ["alpha", "beta"])
def test_an_instance_that_cannot_be_checked_fails_status_and_moves_nothing(world, node):
    fail(world, node, Health.DEGRADED)
    (finding,) = wrong(world)
    assert f"on {node}, its instance is not known to work" in finding.text
    assert owner(world) == "alpha"


def test_a_move_is_an_incident_that_ends_by_itself(world):
    fail(world, "alpha")
    world.run(10.0)
    assert owner(world) == "beta"
    assert list(map(type, world.of(IncidentOpened, IncidentResolved))) == [
        IncidentOpened,
        IncidentResolved,
    ]


def test_the_failure_of_all_instances_is_an_outage_until_the_owner_has_one_again(world):
    fail(world, "beta")
    fail(world, "alpha")
    world.run(60.0)
    assert "holdfast try g0" in [finding.command for finding in wrong(world)]
    assert (len(world.of(IncidentOpened)), world.of(IncidentResolved)) == (1, [])
    fail(world, "alpha", Health.OK)
    fail(world, "beta", Health.OK)
    world.run(10.0)
    assert (wrong(world), len(world.of(IncidentResolved)), owner(world)) == ([], 1, "alpha")
    assert leader(world).groups["g0"].refused == ("", "")


@pytest.mark.parametrize(("standby", "target"), [(Health.OK, "beta"), (Health.FAILED, None)])
def test_whatif_predicts_where_the_group_goes(world, standby, target):
    fail(world, "beta", standby)
    (predicted,) = predict("node alpha lost", snapshots(world)).groups
    world.kill("alpha")
    world.run(20.0)
    assert predicted.owner == owner(world) == target
