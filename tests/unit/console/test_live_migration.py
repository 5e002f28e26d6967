"""What an operator sees of a live migration, with the deciders' real cores on virtual time."""

import json
from types import SimpleNamespace

import msgspec
import pytest

from holdfast.bus.bus import BusTimeout
from holdfast.client import groups, leader
from holdfast.client.findings import findings
from holdfast.client.trials import migrations
from holdfast.console.commands.drain import drain
from holdfast.console.commands.group import switchover
from holdfast.console.deploy.preflight import health_problems
from holdfast.console.deploy.running import Running
from holdfast.console.protect import changing
from holdfast.errors import HoldfastError
from holdfast.failover_decider.core.messages import GroupAsked, OverrideAsked
from holdfast.failover_decider.inputs.codec import Snapshot
from holdfast.failover_decider.status.reply import status
from holdfast.failover_decider.whatif.prediction import predict
from holdfast.history.incidents import summaries
from holdfast.kinds.vm.section import VmResource
from holdfast.web.core import actions
from holdfast.wire import GroupRequest, StatusRequest, Tried
from tests.support.decider_world import cluster
from tests.support.web_service import leading
from tests.unit.notifier.test_scenario_notices import NotifiedWorld
from tests.unit.web.test_view import seen

LONG = 20.0
"""Seconds that a migration takes; the commands get a tenth of that as their time-out."""


def guests(*names):
    policies = {
        name: {"resources": {"guest": VmResource(domain=name, live_migration=True)}}
        for name in names
    }
    world = NotifiedWorld(cluster(policies=policies))
    world.migrations.takes = LONG
    world.run(8.0)
    return world


@pytest.fixture
def world():
    return guests("g0")


class VirtualBus:
    """Stands for `which` and its bus: the leader answers, and each status takes some time."""

    def __init__(self, world):
        self._world, self.on_request = world, lambda: None

    async def connect(self):
        return self

    async def close(self):
        pass

    async def request(self, _subject, request, _reply, **_options):
        world = self._world
        if isinstance(request, StatusRequest):
            world.run(0.4)
            if world.leader() is None:
                raise BusTimeout("nobody leads", place="bus", cure="wait")
            return status(leading(world), world.now)
        self.on_request()
        asked = GroupAsked if isinstance(request, GroupRequest) else OverrideAsked
        return world._asked(asked(1, request))


@pytest.fixture
def options(world, monkeypatch):
    monkeypatch.setattr(leader, "POLL", 0.0)
    for module in (leader, groups):
        monkeypatch.setattr(module, "monotonic", lambda: world.now)
    monkeypatch.setenv("COLUMNS", "500")
    return {"which": VirtualBus(world), "timeout": LONG / 10}


def listed(world):
    world.run(10.0)
    return [(one.outcome, one.outage) for one in summaries(world.listener.record)][:-1]


async def test_a_switchover_waits_while_the_copy_advances_and_tells_the_pause(
    world, options, capsys
):
    assert await switchover("g0", **options) == 0
    *progress, end = capsys.readouterr().out.splitlines()
    assert len([line for line in progress if "% of 1.0 GiB is there" in line]) > 5
    assert end.startswith("g0 is active on beta: it migrated live, with a pause of ")
    assert listed(world) == [("planned", None)]
    assert world.listener.told == []


async def test_unprotect_waits_for_a_migration_that_advances(world, options, monkeypatch):
    monkeypatch.setattr(changing, "monotonic", lambda: world.now)
    keys = {"group": "g0", "now": SimpleNamespace(digest=""), "command": "unprotect", "reason": ""}
    change = changing.GroupChange(options["which"], None, None, **keys)
    why = await change.order("switchover", lambda one: one.owner == "beta", LONG / 4, "beta")
    assert why is None


async def test_a_switchover_does_not_wait_for_a_copy_that_stands_still(world, options, capsys):
    world.after(5.0, lambda: setattr(world.hosts["alpha"], "frozen", True))
    options["timeout"] = 1.0
    assert await switchover("g0", **options) == 1
    assert "still under way" in capsys.readouterr().out


async def test_a_migration_that_is_called_off_fails_the_command_and_is_no_outage(
    world, options, capsys
):
    world.migrations.failure = "the guest changes its memory too fast"
    assert await switchover("g0", json=True, **options) == 1
    told = json.loads(capsys.readouterr().out)
    assert (told["phase"], told["owner"], told["pause"]) == ("active", "alpha", None)
    for said in ("too fast", "runs on where it is", "`holdfast switchover g0 --offline`"):
        assert said in told["reason"]
    assert listed(world) == [("called off", None)]
    assert world.listener.told == []
    assert world.listener.known.moves == {}

    assert await switchover("g0", offline=True, **options) == 0
    assert capsys.readouterr().out.splitlines()[-1] == "g0 is active on beta"


@pytest.mark.parametrize(("lost", "after"), [("alpha", LONG - 2), ("beta", LONG + 0.05)])
async def test_a_boot_fails_the_command_and_the_copy_is_no_part_of_its_outage(
    world, options, capsys, lost, after
):
    options["which"].on_request = lambda: world.after(after, lambda: world.kill(lost))
    options["timeout"] = LONG
    assert await switchover("g0", **options) == 1
    assert "the guest had to boot" in capsys.readouterr().out
    ((outcome, outage),) = listed(world)
    assert outcome == "cured"
    assert 1.0 < outage < 4.0


@pytest.mark.parametrize("offline", [False, True])
async def test_a_drain_migrates_unless_it_is_told_not_to(options, capsys, offline):
    assert await drain("alpha", offline=offline, **options) == 0
    assert ("g0 runs on beta: it migrated live" in capsys.readouterr().out) is not offline


async def test_a_drain_leaves_a_guest_that_cannot_migrate(world, options, capsys):
    world.migrations.failure = "no byte has moved"
    assert await drain("alpha", json=True, **options) == 1
    assert "no byte has moved" in json.loads(capsys.readouterr().out)["left"]["g0"]
    assert (world.record("g0").owner, world.record("g0").epoch) == ("alpha", 1)


async def test_a_rollout_migrates_and_stops_at_a_guest_that_cannot(world, options):
    rollout = Running(options["which"], SimpleNamespace(cluster=world.file), "upgrade", LONG / 10)
    await rollout.begin_maintenance("alpha", LONG / 2)
    await rollout.begin_maintenance("alpha", 10 * LONG)
    await rollout.empty("alpha")
    assert world.record().last_migration.pause
    assert [mark.name for mark in (await rollout.status()).marks] == ["alpha"]
    await rollout.release("alpha")
    world.migrations.failure = "no byte has moved"
    with pytest.raises(HoldfastError, match=r"did not move: .*no byte has moved.*--offline"):
        await rollout.empty("beta")
    assert world.record().owner == "beta"


def test_the_cluster_is_healthy_during_the_copy_but_a_rollout_waits(world):
    world.switch_over("g0", "beta")
    world.run(LONG / 2)
    now = status(leading(world), world.now)
    (note,) = findings(now)
    assert not note.wrong
    assert note.text.startswith("group g0 migrates live to beta: 4")
    assert health_problems(now) == ["group g0 migrates"]
    page = seen(world)
    assert (page.verdict.tone, page.verdict.text) == ("note", "All served.")
    (row,) = page.matrix.rows
    assert (row.state, row.cells[0].state, row.cells[1].word) == (
        "migrating",
        "active",
        "receiving",
    )


def foreseen(world, question):
    snapshots = {
        name: Snapshot(state=state, voter=world.voters[name], now=world.now)
        for name, state in world.deciders.items()
    }
    return msgspec.to_builtins(predict(question, snapshots))


def test_whatif_says_which_guests_migrate_and_why_another_does_not():
    world = guests(*(f"g{number}" for number in range(7)))
    world.not_live["beta"] = "it lacks the bridge br0"
    world.feed(world.leader(), world._preflight("g6", "beta"))
    shown = actions.preview(
        actions.Action(kind="drain", node="alpha"), foreseen(world, "drain alpha")
    )
    way = "moves from alpha to beta by live migration, with a short pause"
    assert shown.lines == [f"g{number} {way}" for number in range(6)]
    (stays,) = shown.harm
    assert stays.startswith("g6 would stay on alpha")
    assert "it lacks the bridge br0" in stays


def test_whatif_follows_a_migration_that_is_under_way(world):
    world.switch_over("g0", "beta")
    world.run(3.0)
    (end,) = foreseen(world, "node beta lost")["groups"]
    assert (end["owner"], end["served"]) == ("alpha", True)


def test_try_says_for_each_standby_whether_a_move_would_be_live():
    def said(source, only=None):
        tried = [
            Tried(node="alpha", runs=True, not_live=source),
            Tried(node="beta", not_live=""),
            Tried(node="delta", not_live="it has another processor"),
        ]
        return list(migrations("g0", tried, only))

    assert [live for live, _ in said("")] == [True, False]
    assert "another processor" in said("")[1][1]
    ((live, text),) = said("the guest is paused", "beta")
    assert not live
    assert "alpha: the guest is paused" in text
    assert list(migrations("web", [Tried(node="alpha", runs=True), Tried(node="beta")], None)) == []
