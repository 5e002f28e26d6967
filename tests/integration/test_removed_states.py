"""What is removed leaves `ha.state.*`: the real publisher, server and permissions."""

import asyncio
import contextlib
import json
from types import SimpleNamespace

import pytest

from holdfast import clock, ids
from holdfast.bus import jetstream, readers, reserved, subjects
from holdfast.bus.streams import ensure_streams, state_settings
from holdfast.events import ChainHead, Draft, encode_envelope, seal
from holdfast.events.incidents import IncidentOpened
from holdfast.events.registry import read
from holdfast.events.standings import GroupState, NodeState, VolumeState
from holdfast.failover_decider.shell import publisher
from holdfast.failover_decider.status import removals
from holdfast.local.stopping import end
from holdfast.outbox.outbox import Outbox
from holdfast.structs import replace
from tests.support.buses import WITHIN, patient
from tests.support.cluster import eventually
from tests.support.decider_world import World, cluster
from tests.support.users import authorization, bus_as
from tests.support.waiting import until

pytestmark = pytest.mark.slow

USERS = ["failover_decider@alpha", "reader"]
THEN = "2026-01-01T00:00:00.000000Z"
OLD = {"group": "old", "node": "alpha", "since": THEN}
LEFT_BEHIND = {
    "group/old": GroupState(state="active", epoch=7, **OLD),
    "incident/old": IncidentOpened(
        key=ids.uuid7(), state="down", severity="critical", reason="", **OLD
    ),
    "node/old": NodeState(node="old", state="alive", since=THEN),
    "volume/old": VolumeState(
        volume="old", state="redundant", primary="alpha", epoch=2, in_sync=["alpha"], since=THEN
    ),
    "later/old": NodeState(node="old", state="alive", since=THEN),
}


def leader_of(world):
    return world.deciders[world.leader()]


@contextlib.asynccontextmanager
async def leading(bus, folder, world):
    """Run a publisher for the world's leader, and yield it with the events that it has told."""
    told = []
    outbox = Outbox(
        folder / ids.uuid7(),
        source="/test/alpha/failover_decider",
        bus=bus,
        observe=lambda envelope, _: told.append(read(envelope)),
    )
    runtime = SimpleNamespace(bus=bus, outbox=outbox, secrets=folder, cluster=cluster())
    status = publisher.StatusPublisher(runtime, lambda: leader_of(world))
    status.collect(world.now)
    task = asyncio.create_task(status.run())
    try:
        yield status, told
    finally:
        await end(task)
        outbox.close()


@pytest.fixture
async def buses(make_nats, tmp_path, monkeypatch):
    monkeypatch.setattr(readers, "LAST_VALUE_LINGERS", 1)
    monkeypatch.setattr(publisher, "joined_voters", lambda _: 1)
    servers = make_nats(["alpha"], authorization(USERS, tmp_path))
    made = [bus_as(user, servers, tmp_path) for user in USERS]
    for bus in made:
        await bus.connect()
    with patient():
        await ensure_streams(made[0], 1)
    yield made
    for bus in made:
        await bus.close()


@pytest.fixture
def world(monkeypatch):
    made = World(cluster(groups=2))
    made.run(20.0)
    made.ask("stop", group="g1")
    made.run(5.0)
    monkeypatch.setattr(publisher, "monotonic", lambda: made.now)
    return made


async def kept_are(bus, wanted):
    async def arrived():
        return await readers.kept_entities(bus) == wanted

    await eventually(arrived, f"the last values are those of {wanted}", timeout=WITHIN)


def present(world):
    groups, nodes = world.file.groups, world.file.nodes
    return {*(f"group/{name}" for name in groups), *(f"node/{name}" for name in nodes)}


async def test_a_new_leader_ends_the_states_that_were_left_behind(buses, world, tmp_path):
    decider, reader = buses
    settings = reserved.settings(state_settings(1))
    del settings["allow_msg_ttl"]
    await jetstream.api(decider, "STREAM.CREATE.HA_STATE", settings, timeout=WITHIN)
    for name, data in LEFT_BEHIND.items():
        draft = Draft(id=ids.uuid7(), data=data, entity=name)
        envelope, _ = seal(draft, ChainHead(), source="/test/beta/x", time=clock.wall_time())
        await readers.write_last_value(decider, name, encode_envelope(envelope), 0)
    heard = await reader.client.subscribe(subjects.STATES)
    await reader.flush()

    async with leading(decider, tmp_path, world) as (_, told):
        await kept_are(decider, present(world) | {"later/old"})
    last = {}
    while heard.pending_msgs:
        message = await heard.next_msg()
        if message.subject.endswith(".old"):
            data = json.loads(message.data)["data"]
            last[message.subject.split(".")[2]] = data["state"], data.get("removed")
    assert last == {
        "group": ("stopped", True),
        "incident": ("stopped", None),
        "node": ("off", True),
        "volume": ("unknown", True),
    }
    assert sum(getattr(data, "removed", False) for data in told) == 3


async def test_a_removed_group_is_told_once_and_has_a_state_again_when_it_returns(
    buses, world, tmp_path
):
    decider, _ = buses

    def of_g1():
        return [data.removed for data in told if getattr(data, "group", "") == "g1"]

    async with leading(decider, tmp_path, world) as (status, told):
        await until(of_g1)
        for groups in (2, 1, 2):
            world.configure(cluster(groups=groups))
            world.run(5.0)
            status.collect(world.now)
            await kept_are(decider, present(world))
    assert of_g1() == [False, True, False]


def test_a_leader_that_may_have_missed_a_configuration_removes_nothing(world):
    state = leader_of(world)
    assert removals.knows_configuration(state, world.now)
    assert not removals.knows_configuration(state, state.leading_since + 1.0)
    node = state.nodes["alpha"]
    ahead = replace(node, recovery=replace(node.recovery, configuration=state.configuration + 1))
    assert not removals.knows_configuration(replace(state, nodes={"alpha": ahead}), world.now)
