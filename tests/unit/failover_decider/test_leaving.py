"""A host that shuts down in order is no lost one: its groups move at once, and nobody fences it."""

import pytest

from holdfast.events.health import NodeSuspected
from holdfast.events.ownership import DecisionMade, FenceStarted
from holdfast.failover_decider.status.reply import status
from holdfast.ownership import Phase
from tests.support.decider_world import World, cluster

AT_ONCE = 0.5
"""Seconds for a pulse, a decision and an order."""


def started(**more: object) -> World:
    world = World(cluster(**more))  # type: ignore[arg-type]
    world.run(15.0)
    assert (world.record().phase, world.record().owner) == (Phase.ACTIVE, "alpha")
    return world


def hurt(world: World) -> list[str]:
    """Nodes that were suspected, or asked about at their fence device."""
    return [one.node for one in [*world.emitted(NodeSuspected), *world.emitted(FenceStarted)]]


@pytest.mark.parametrize("fencing", ["required", "lease-only"])
def test_its_groups_start_elsewhere_at_once_and_it_is_left_alone(fencing: str) -> None:
    world = started(fencing=fencing, groups=2)
    world.shut_down("alpha")
    world.run(AT_ONCE)
    assert {world.record(group).owner for group in ("g0", "g1")} == {"beta"}
    world.run(60.0)
    assert hurt(world) == []
    assert {one.kind for one in world.emitted(DecisionMade)} == {"start", "switchover"}
    world.boot("alpha")
    world.run(20.0)
    assert hurt(world) == []
    assert world.active_overlaps == []
    assert world.record().owner == "beta"


@pytest.mark.parametrize("place", ["alpha", "beta", "gamma"])
def test_nobody_suspects_it_whoever_leads_next(place: str) -> None:
    world = started()
    leader = world.leader()
    world.shut_down("alpha")
    world.run(2.0)
    if place != "alpha":
        world.start_decider(place)
    world.run(30.0)
    assert world.leader() not in (None, "alpha"), f"{leader} led first"
    assert hurt(world) == []
    assert (world.record().phase, world.record().owner) == (Phase.ACTIVE, "beta")


def test_a_group_that_nobody_else_may_run_waits_for_it_in_peace() -> None:
    world = started(policies={"g0": {"nodes": ["alpha"]}})
    world.shut_down("alpha")
    world.run(30.0)
    record = world.record()
    assert (record.phase, record.owner) == (Phase.HELD, None)
    assert "alpha was shut down" in record.reason
    assert hurt(world) == []
    leader = world.leader()
    assert leader is not None
    state = world.deciders[leader]
    assert state is not None
    (alpha,) = [node for node in status(state, world.now).nodes if node.node == "alpha"]
    assert (alpha.state, alpha.leaving) == ("unseen", "the machine shuts down")
    world.boot("alpha")
    world.run(15.0)
    assert (world.record().phase, world.record().owner) == (Phase.ACTIVE, "alpha")


def test_one_that_hangs_halfway_is_fenced_in_the_end() -> None:
    world = started()
    world.shut_down("alpha", stops=False, after=1000.0)
    world.run(5.0)
    assert hurt(world) == [], "it still beats"
    world.hosts["alpha"].frozen = world.hosts["alpha"].cut_off = True
    world.run(30.0)
    assert not world.hosts["alpha"].alive
    assert (world.record().phase, world.record().owner) == (Phase.ACTIVE, "beta")


def test_an_order_that_meets_the_shutdown_goes_on_elsewhere() -> None:
    world = started()
    world.ask("switchover", "beta")
    world.hosts["beta"].leaving = "the machine shuts down"
    world.run(5.0)
    assert (world.record().phase, world.record().owner) == (Phase.ACTIVE, "alpha")
    world.kill("beta")
    world.run(30.0)
    assert hurt(world) == []
    assert world.active_overlaps == []


def test_a_day_of_upgrades_puts_nothing_into_quarantine() -> None:
    world = started()
    for _ in range(4):
        for name in "alpha", "beta":
            world.shut_down(name)
            world.run(4.0)
            world.boot(name)
            world.start_decider(name)
            world.run(12.0)
            assert world.record().phase == Phase.ACTIVE
    assert hurt(world) == []
    assert world.standing[0].marks == []


# --- somebody works on it --------------------------------------------------------------------


def test_a_node_in_maintenance_is_emptied_by_its_shutdown() -> None:
    world = started()
    world.maintain("node", "alpha")
    world.run(1.0)
    world.shut_down("alpha")
    world.run(AT_ONCE)
    assert world.record().owner == "beta"


@pytest.mark.parametrize("scope", ["cluster", "group"])
def test_what_a_reboot_stopped_starts_again_there_in_maintenance(scope: str) -> None:
    world = started()
    world.maintain(scope, "w" if scope == "cluster" else "g0")
    world.run(1.0)
    world.shut_down("alpha")
    world.run(10.0)
    assert (world.record().phase, world.record().owner) == (Phase.ACTIVE, "alpha")
    world.boot("alpha")
    reported = world.hosts["alpha"].groups["g0"]
    world.hosts["alpha"].groups["g0"] = type(reported)(
        group="g0", epoch=reported.epoch, state="stopped", resumable=True
    )
    world.run(10.0)
    assert (world.record().owner, world.record().boot) == ("alpha", "boot-alpha-2")
    assert world.hosts["alpha"].groups["g0"].state == "active"
    assert hurt(world) == []


@pytest.mark.parametrize(("scope", "name"), [("cluster", "w"), ("node", "alpha"), ("group", "g0")])
def test_a_minute_without_network_in_maintenance_costs_a_minute(scope: str, name: str) -> None:
    world = started()
    world.maintain(scope, name)
    world.run(1.0)
    epoch = world.record().epoch
    for host in world.hosts.values():
        host.cut_off = True
    world.run(60.0)
    assert world.hosts["alpha"].groups["g0"].state == "stopped"
    for host in world.hosts.values():
        host.cut_off = False
    world.run(15.0)
    record = world.record()
    assert (record.phase, record.owner, record.boot) == (Phase.ACTIVE, "alpha", "boot-alpha-1")
    assert world.hosts["alpha"].groups["g0"].state == "active"
    assert record.epoch > epoch


def test_what_somebody_stopped_by_hand_meanwhile_stays_down() -> None:
    world = started()
    world.maintain("cluster", "w")
    world.run(1.0)
    world.ask("stop")
    world.run(2.0)
    world.hosts["alpha"].cut_off = True
    world.run(20.0)
    world.hosts["alpha"].cut_off = False
    world.run(15.0)
    assert world.hosts["alpha"].groups["g0"].state == "stopped"
    assert world.record().phase == Phase.HELD
