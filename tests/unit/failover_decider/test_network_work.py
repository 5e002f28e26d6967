"""Work on the network is announced: nothing moves for silence, and everything for a proof."""

from typing import Any

import pytest

from holdfast.client.findings import findings
from holdfast.events.ownership import FenceStarted
from holdfast.events.policies import MaintenanceBegan
from holdfast.failover_decider.core.messages import OverrideAsked
from holdfast.failover_decider.status.reply import status
from holdfast.ownership import Phase
from holdfast.wire import Begun, MaintenanceRequest, NodeStatus, Refused, StatusReply
from tests.support.decider_world import TIMING, World, cluster


def announced(
    seconds: float = 600.0, scope: str = "cluster", **file: Any
) -> tuple[World, Begun | Refused]:
    world = World(cluster(**file))
    world.run(15.0)
    request = MaintenanceRequest(
        action="on",
        scope=scope,  # type: ignore[arg-type]
        name="w" if scope == "cluster" else "alpha",
        seconds=seconds,
        reason="a new switch",
        operator="ann",
        network=True,
    )
    reply = world._asked(OverrideAsked(1, request))
    world.run(3.0)
    return world, reply


def test_hands_are_told_until_when_the_lease_is_to_last() -> None:
    world, reply = announced()
    assert isinstance(reply, Begun)
    [began] = world.emitted(MaintenanceBegan)
    assert began.network
    told = {one.node: one for one in world.told}
    assert set(told) == {"alpha", "beta"}
    assert all(590 < one.work_until - world.now < 600 for one in told.values())
    world.maintain("cluster", "w", on=False)
    world.run(3.0)
    assert {one.work_until for one in world.told[-2:]} == {0.0}


def test_a_silent_host_is_left_alone_and_one_that_is_off_is_taken_over() -> None:
    world, _ = announced()
    world.fence_says["alpha"] = lambda _: ("on", "it is on")
    world.hosts["alpha"].cut_off = True
    world.run(60.0)
    assert (world.record().phase, world.record().owner) == (Phase.ACTIVE, "alpha")
    assert {one.action for one in world.emitted(FenceStarted)} == {"status"}
    world.kill("alpha")
    world.fence_says["alpha"] = lambda _: ("off", "it is off")
    world.run(30.0)
    assert (world.record().phase, world.record().owner) == (Phase.ACTIVE, "beta")


def test_status_does_not_name_work_that_has_ended() -> None:
    world, _ = announced()
    world.fence_says["alpha"] = lambda _: ("on", "it is on")

    def reason() -> str:
        return status(world.deciders[world.leader()], world.now).groups[0].reason

    world.hosts["alpha"].cut_off = True
    world.run(60.0)
    assert "is in maintenance" in reason()
    world.hosts["alpha"].cut_off = False
    world.run(15.0)
    world.maintain("cluster", "w", on=False)
    world.run(15.0)
    assert (world.record().owner, reason()) == ("alpha", "")


@pytest.mark.parametrize(("seconds", "scope"), [(5 * 3600.0, "cluster"), (600.0, "node")])
def test_what_cannot_be_announced_is_refused(seconds: float, scope: str) -> None:
    _, reply = announced(seconds, scope)
    assert isinstance(reply, Refused)


def test_another_maintenance_of_the_cluster_does_not_end_it() -> None:
    world, _ = announced()
    refused = world.maintain("cluster", "w")
    assert isinstance(refused, Refused)
    assert "the network is in maintenance for 10 min more (a new switch)" in refused.reason
    world.maintain("cluster", "w", on=False)
    world.run(1.0)
    assert isinstance(world.maintain("cluster", "w"), Begun)


@pytest.mark.parametrize("fencing", ["required", "lease-only"])
def test_an_owner_that_nobody_hears_runs_on_until_the_end_and_is_taken_over_after_it(
    fencing: str,
) -> None:
    world, _ = announced(100.0, fencing=fencing)
    world.hosts["alpha"].cut_off = True
    world.run(94.0)
    assert world.hosts["alpha"].was_valid
    assert (world.record().phase, world.record().owner) == (Phase.ACTIVE, "alpha")
    world.run(20.0)
    assert (world.record().phase, world.record().owner) == (Phase.ACTIVE, "beta")
    assert world.active_overlaps == []


def test_who_ends_the_work_while_a_host_finds_its_way_back_loses_no_host() -> None:
    world, _ = announced()
    world.hosts["alpha"].cut_off = True
    world.run(60.0)
    world.maintain("cluster", "w", on=False)
    world.run(TIMING.ttl - 1.0)
    world.hosts["alpha"].cut_off = False
    world.run(30.0)
    assert {one.action for one in world.emitted(FenceStarted)} == {"status"}
    assert (world.record().phase, world.record().owner) == (Phase.ACTIVE, "alpha")


def test_a_host_that_lost_power_meanwhile_waits_for_the_end_or_an_operators_word() -> None:
    world, _ = announced(fencing="lease-only")
    reboot(world, "alpha")
    world.run(60.0)
    assert not world.hosts["alpha"].lease.valid(world.now), "it may be a copy"
    assert world.record().boot == "boot-alpha-1"
    assert isinstance(world.vouch("confirm", "alpha", boot="boot-alpha-1"), Begun)
    world.run(5.0)
    assert world.hosts["alpha"].lease.valid(world.now)
    assert world.record().phase == Phase.ACTIVE
    assert world.active_overlaps == []


def test_so_does_one_that_owned_nothing_and_status_names_the_cure() -> None:
    world, _ = announced(device=False)
    reboot(world, "beta")
    world.run(60.0)
    beta = told_of(world, "beta")
    assert (beta.lease_valid, beta.lease_kept_for) == (False, "boot-beta-1")
    assert any("`holdfast fence confirm beta`" in one.text for one in findings(seen(world)))
    assert isinstance(world.vouch("confirm", "beta", boot="boot-beta-2"), Refused), "it beats"
    assert isinstance(world.vouch("confirm", "beta", boot="boot-beta-1"), Begun)
    world.run(5.0)
    beta = told_of(world, "beta")
    assert (beta.lease_valid, beta.lease_kept_for) == (True, "")
    assert beta.lease_lasts > 500, "it is promised as those of the others"


def test_a_host_whose_goodbye_no_voter_heard_gets_its_lease_by_an_operators_word() -> None:
    world, _ = announced(device=False)
    world.shut_down("beta")
    world.run(10.0)
    world.start_decider("beta")
    world.boot("beta")
    world.run(30.0)
    beta = told_of(world, "beta")
    assert (beta.state, beta.lease_valid, beta.lease_kept_for) == ("alive", False, "boot-beta-1")
    assert "holdfast fence confirm beta" in [one.command for one in findings(seen(world))]
    assert isinstance(world.vouch("confirm", "beta", boot="boot-beta-2"), Refused), "it beats"
    assert isinstance(world.vouch("confirm", "beta", boot="boot-beta-1"), Begun)
    world.run(5.0)
    assert told_of(world, "beta").lease_valid


def test_a_device_that_says_off_frees_the_lease_for_the_next_boot() -> None:
    world, _ = announced()
    reboot(world, "beta")
    world.run(10.0)
    assert told_of(world, "beta").lease_valid


def reboot(world: World, name: str) -> None:
    world.kill(name)
    world.run(10.0)
    world.start_decider(name)
    world.boot(name)


def seen(world: World) -> StatusReply:
    state = world.deciders[world.leader() or ""]
    assert state is not None
    return status(state, world.now)


def told_of(world: World, name: str) -> NodeStatus:
    return next(node for node in seen(world).nodes if node.node == name)
