"""The leader beta and the owner alpha cannot reach each other, and the witness reaches both."""

import pytest

from holdfast.events.ownership import FenceStarted, LeaderLost
from holdfast.failover_decider.core.messages import LeadAsked, Recording
from holdfast.wire import LeadRequest
from tests.support.decider_world import World, cluster


@pytest.fixture
def world():
    world = World(cluster())
    world.run(5.0)
    world.feed("alpha", LeadAsked(LeadRequest(place="beta", operator="ann")))
    world.run(5.0)
    assert (world.leader(), world.record().owner) == ("beta", "alpha")
    return world


def break_route(world):
    world.reachable = lambda *places: {*places} != {"alpha", "beta"}
    world.run(60.0)


def test_the_witness_leads_and_the_owner_is_spared(world):
    began, before = world.now, world.record()
    break_route(world)
    assert (world.leader(), world.record()) == ("gamma", before)
    assert not [one for one in world.emitted(FenceStarted) if one.action == "off"]
    reasons = [one.reason for one in world.emitted(LeaderLost, began)]
    assert reasons == ["it cannot hear alpha, but gamma can"]


def test_an_owner_that_dies_later_is_replaced(world):
    break_route(world)
    world.kill("alpha")
    world.run(20.0)
    assert (world.record().owner, world.record().phase) == ("beta", "active")


def test_a_witness_that_cannot_lead_leaves_the_cluster_a_leader(world):
    world.feed("gamma", Recording(False))
    break_route(world)
    settled = world.now
    world.run(30.0)
    assert world.leader()
    assert not world.emitted(LeaderLost, settled)


def test_an_owner_that_nobody_hears_costs_no_election(world):
    began = world.now
    world.hosts["alpha"].cut_off = True
    world.run(20.0)
    assert world.record().owner == "beta"
    assert not world.emitted(LeaderLost, began)
