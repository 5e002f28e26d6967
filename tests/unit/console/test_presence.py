"""Commands take no place for alive that the leader has merely not missed yet."""

import asyncio

import pytest

from holdfast.bus.bus import BusTimeout
from holdfast.client import leader, presence, shared_status
from holdfast.client.connection import Target
from holdfast.client.findings import degradations
from holdfast.codes import Code
from holdfast.config.live import needing_restart, read_at_start
from holdfast.config.model import Audit
from holdfast.console.deploy import restarts
from holdfast.console.deploy.running import NO_MOVES, Running
from holdfast.errors import HoldfastError
from holdfast.failover_decider.core.messages import LeadAsked
from holdfast.failover_decider.status.reply import status
from holdfast.structs import replace
from holdfast.wire import LeadRequest
from holdfast.wire.configurations import Loaded, PlaceReply, PlaceRequest
from tests.support.decider_world import World, cluster

FILE = cluster()


class WorldBus:
    """Passes requests to the deciders of a `World`. Each takes a tenth of a virtual second."""

    def __init__(self, world):
        self.world, self.servers = world, []

    async def request(self, subject, request, *_, **__):
        await asyncio.sleep(0)
        world = self.world
        world.run(0.1)
        name = request.place if isinstance(request, PlaceRequest) else world.leader()
        if world.deciders.get(name) is None:
            raise BusTimeout("no reply", place=subject, cure="ask again")
        if isinstance(request, PlaceRequest):
            return PlaceReply(services={})
        return status(world.deciders[name], world.now, brief=request.brief)


@pytest.fixture
def world(monkeypatch):
    """A cluster whose clock is also the console's."""
    world = World(FILE)
    world.run(20.0)
    for module in (leader, shared_status):
        monkeypatch.setattr(module, "monotonic", lambda: world.now)
    monkeypatch.setattr(leader, "POLL", 0.0)
    return world


def lose_witness(world, *, leading):
    wanted = "gamma" if leading else "alpha"
    if world.leader() != wanted:
        world.feed(world.leader(), LeadAsked(LeadRequest(place=wanted, operator="ann")))
        world.run(5.0)
    assert world.leader() == wanted
    world.deciders["gamma"] = None


@pytest.mark.parametrize("leading", [True, False])
async def test_a_setting_is_changed_just_after_the_witness_has_died(world, leading):
    bus, new = WorldBus(world), replace(FILE, audit=Audit(inputs_megabytes=1))
    lose_witness(world, leading=leading)
    now = await leader.read_status(bus)
    assert not presence.heard(now, FILE, "gamma")
    assert (await restarts.planned(bus, now, FILE, new, may_move=False)).problems == []


async def test_the_profile_does_not_change_beside_a_blank_voter_or_an_unfinished_change(world):
    status = await leader.read_status(WorldBus(world))

    def refused(status, pending):
        services = {"recovery": Loaded(instance="1", number=2, pending=pending)}
        replies = {"beta": PlaceReply(services=services)}
        return [problem.key for problem in restarts.refuse_new_profile(status, replies)]

    slow = replace(FILE, cluster=replace(FILE.cluster, profile="tolerant"))
    keys = needing_restart(*(read_at_start(file, "beta", "recovery") for file in (FILE, slow)))
    blank = replace(status, notice_codes={"beta": Code.NO_MEMORY})
    assert refused(status, ["audit"]) == []
    assert refused(status, keys) == refused(blank, []) == ["cluster.profile"]


async def test_a_new_leader_is_doubted_anew_on_the_same_connection(world):
    bus = WorldBus(world)
    assert not (await leader.read_status(bus)).silent_voters
    lose_witness(world, leading=True)
    assert (await leader.read_status(bus)).silent_voters == ["gamma"]


async def test_a_wait_for_health_does_not_end_before_the_dead_witness_is_missed(world):
    def healthy(now):
        return not any(degradations(now))

    assert await leader.status_where(WorldBus(world), healthy, 10.0, certain=True)
    lose_witness(world, leading=True)
    assert await leader.status_where(WorldBus(world), healthy, 10.0, certain=True) is None


async def test_a_rollout_does_not_begin_just_after_a_voter_has_died(world, tmp_path):
    where = Target(cluster=FILE, secrets=tmp_path)
    rollout = Running(WorldBus(world), where, "deploy", 30.0, NO_MOVES)
    lose_witness(world, leading=True)
    with pytest.raises(HoldfastError, match="its voter is silent"):
        await rollout.require_votes(FILE.places())


async def test_only_a_command_that_judges_voters_waits_for_a_dead_one(world):
    began = world.now
    await leader.read_status(WorldBus(world))
    assert world.now - began < 1.0, "all places are heard within one renewal"
    lose_witness(world, leading=False)
    began = world.now
    await leader.read_status(WorldBus(world), brief=True)
    assert world.now - began < 1.0
