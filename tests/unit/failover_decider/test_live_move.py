"""Corners of a live migration that no scenario's timeline shows."""

import pytest

from holdfast.config.model import VolumeResource
from holdfast.config.volumes import ReplicatedVolume, VolumeMember
from holdfast.failover_decider.core.messages import OrderAnswered, PulseHeard
from holdfast.failover_decider.core.rules.live import recent_failure
from holdfast.failover_decider.core.state import GroupView
from holdfast.kinds.vm.section import VmResource
from holdfast.ownership import MigrationEnd, OwnershipRecord, Phase
from holdfast.structs import replace
from holdfast.wire import MonitorPulse, OrderReply
from holdfast.wire.volumes import VolumePulse
from tests.simulation.scenarios.world import ScenarioWorld
from tests.support.decider_world import cluster

GUEST = VmResource(domain="g0", live_migration=True, start_timeout=1.0, stop_timeout=1.0)


@pytest.fixture
def world():
    """A guest is being sent from alpha to beta, and only the test answers the leader's order."""
    world = ScenarioWorld(cluster(policies={"g0": {"resources": {"vm": GUEST}}}))
    world.run(5.0)
    world.migrations.takes = 600.0
    world.switch_over("g0", "beta")
    world.run(1.0)
    assert world.record().migration == "sending"
    world.deaf.add("alpha")
    return world


def _answer(world, **fields):
    _, order = world.sent[-1]
    world.feed(world.leader(), OrderAnswered(order, OrderReply(intent=order.intent, **fields)))
    world.run(0.2)


def test_a_refused_repetition_does_not_make_a_long_migration_overdue(world):
    world.run(15.0)
    _answer(world, accepted=False, error="the order expired")
    assert world.record().migration == "sending"


def test_a_late_target_is_waited_for_however_long_the_guest_has_been_paused(world):
    world.fence_says["beta"] = lambda _: ("on", "")
    world.hosts["beta"].cut_off = True
    world.run(2.0)
    _answer(world, accepted=True, done=True, migrated=60.0)
    assert world.record().migration == "sending"
    world.run(7.0)
    _answer(world, accepted=True, done=True, migrated=67.0)
    assert "beta was lost" in world.record().last_migration.booted
    assert (world.record().owner, world.record().epoch) == ("alpha", 2)


def test_a_source_that_is_heard_again_gets_the_same_order(world):
    _, before = world.sent[-1]
    world.fence_says["alpha"] = lambda _: ("failed", "no route")
    world.hosts["alpha"].cut_off = True
    world.run(10.0)
    assert world.record().phase == Phase.FENCING
    world.hosts["alpha"].cut_off = False
    world.sent.clear()
    world.run(2.0)
    assert {(order.intent, order.live) for _, order in world.sent} == {(before.intent, before.live)}


@pytest.mark.parametrize(("failures", "minutes"), [(1, 10), (2, 20), (5, 160), (5000, 24 * 60)])
def test_the_wait_after_a_failure_doubles_up_to_a_day(failures, minutes):
    last = MigrationEnd(incident="", called_off="too slow", failures=failures)
    record = OwnershipRecord(group="web", owner="alpha", phase=Phase.ACTIVE, last_migration=last)
    view = GroupView("web", record, phase_since=100.0)
    assert recent_failure(view, 99.0 + 60 * minutes) == "too slow"
    assert recent_failure(view, 100.0 + 60 * minutes) == ""


@pytest.mark.parametrize("trouble", ["", "behind", "export lost", "another export lost"])
def test_an_arrival_is_discarded_if_its_volume_cannot_serve_it(world, trouble):
    members = {node: VolumeMember(path="/srv/data", port=7000) for node in world.hosts}
    resources = {"data": VolumeResource(volume="data"), "vm": GUEST}
    file = cluster(policies={"g0": {"resources": resources}})
    file = replace(file, volumes={"data": ReplicatedVolume(size="1GiB", members=members)})
    leader = world.leader()
    world.deciders[leader] = replace(world.deciders[leader], cluster=file)
    standing = "behind" if trouble == "behind" else "in_sync"
    copy = VolumePulse(volume="data", standing=standing, role="replica", epoch=1, size=2**30)
    if "lost" in trouble:
        move = world.mint() if "another" in trouble else world.record().intent.id
        copy = replace(copy, export_lost=move)
    boot, service = world.hosts["beta"].boot, "storage_replication"
    pulse = MonitorPulse(
        node="beta", boot=boot, service=service, now=world.now, signals=[], volumes=[copy]
    )
    world.feed(leader, PulseHeard(pulse))
    discarded = "discard" in {order.action for _, order in world.sent}
    assert discarded == (trouble in ("behind", "export lost"))


def test_a_leader_whose_record_lags_discards_nothing():
    world = ScenarioWorld(cluster(policies={"g0": {"resources": {"vm": GUEST}}}))
    world.run(5.0)
    world.lagging |= {"beta", "gamma"}
    world.switch_over("g0", "beta")
    world.run(1.0)
    world.deciders["alpha"] = None
    world.run(10.0)
    assert world.deciders[world.leader()].groups["g0"].record.phase == Phase.ACTIVE
    assert "discard" not in {order.action for _, order in world.sent}
