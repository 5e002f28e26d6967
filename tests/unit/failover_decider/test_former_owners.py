"""A node that wakes from a pause with a group that has been taken over."""

import pytest

from holdfast.client.findings import findings
from holdfast.events.ownership import OrderSent
from holdfast.failover_decider.status.reply import status
from holdfast.wire import GroupReport
from tests.support.decider_world import TIMING, World, cluster


def moved():
    """A cluster whose group has left its first owner, with that host and its epoch."""
    world = World(cluster())
    world.run(4 * TIMING.ttl)
    first = world.record()
    world.report(first.owner, "failed")
    world.run(4 * TIMING.ttl)
    assert world.record().owner not in (first.owner, None)
    return world, world.hosts[first.owner], first.epoch


def problems(world):
    found = findings(status(world.deciders[world.leader()], world.now))
    return [finding.text for finding in found if "former owner" in finding.text and finding.wrong]


@pytest.mark.parametrize("state", ["starting", "active", "recovering", "failed"])
def test_the_former_owner_is_ordered_to_stop_and_the_owner_is_left_alone(state):
    world, former, epoch = moved()
    record, woke = world.record(), world.now
    former.groups["g0"] = GroupReport(group="g0", epoch=epoch, state=state)
    world.run(TIMING.ttl)
    sent = [(order.node, order.action, order.epoch) for order in world.emitted(OrderSent, woke)]
    assert sent == [(former.name, "stop", epoch)]
    assert former.groups["g0"].state == "stopped"
    assert (world.record(), world.hosts[record.owner].groups["g0"].state) == (record, "active")


def test_status_fails_and_the_order_is_repeated_until_it_arrives():
    world, former, epoch = moved()
    world.deaf.add(former.name)
    former.groups["g0"] = GroupReport(group="g0", epoch=epoch, state="active")
    world.run(TIMING.ttl)
    assert len(problems(world)) == 1
    world.deaf.clear()
    world.run(TIMING.ttl)
    assert (former.groups["g0"].state, problems(world)) == ("stopped", [])


def test_an_ordinary_move_needs_no_further_order():
    world, _, _ = moved()
    assert [order.action for order in world.emitted(OrderSent)] == ["start", "stop", "start"]
