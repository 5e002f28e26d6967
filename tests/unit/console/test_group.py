"""`holdfast stop`: it is done when the group is stopped, and nothing less."""

import pytest

from holdfast.client.groups import Outcome, Progress, ended, request_and_wait, waiting
from holdfast.failover_decider.status.reply import status
from holdfast.wire import Begun, GroupRequest, GroupStatus, StatusReply
from tests.support.decider_world import World, cluster


def shown(world: World) -> GroupStatus:
    """What `holdfast status` says of the group now."""
    leader = world.leader()
    assert leader is not None
    state = world.deciders[leader]
    assert state is not None
    return status(state, world.now).groups[0]


def stopped(world: World) -> Outcome:
    """What `holdfast stop` says, with the first status in which the group is at rest."""
    reply = world.ask("stop")
    assert isinstance(reply, Begun)
    while shown(world).phase not in ("active", "held"):
        world.run(0.001)
    request = GroupRequest(action="stop", group="g0", target=None, operator="ann")
    return ended(request, reply, shown(world))


def test_a_stop_is_done_when_the_group_is_stopped() -> None:
    world = World(cluster())
    world.run(30.0)
    outcome = stopped(world)
    assert outcome.done, outcome
    assert (outcome.phase, outcome.owner) == ("held", None)
    assert world.hosts["alpha"].groups["g0"].state == "stopped"


def test_the_next_request_is_taken_as_soon_as_a_command_has_ended() -> None:
    world = World(cluster())
    world.run(30.0)
    for action in ("stop", "start", "switchover", "stop"):
        reply = world.ask(action)
        assert isinstance(reply, Begun), reply
        while waiting(shown(world)):
            world.run(0.001)


def test_a_stop_that_failed_is_a_failure_and_says_what_to_do() -> None:
    world = World(cluster(fencing="lease-only"))
    world.run(30.0)
    world.hosts["alpha"].stop_fails = True
    outcome = stopped(world)
    assert not outcome.done, outcome
    assert (outcome.phase, outcome.owner) == ("held", "alpha")
    assert "stop failed" in outcome.reason
    assert "holdfast fence confirm alpha" in outcome.reason


def followed(world: World, progress: Progress) -> tuple[StatusReply, list[str]]:
    """The status in which the group is at rest, and what was said until then."""
    said = []
    while True:
        if (leader := world.leader()) is None:
            world.run(0.1)
            continue
        state = world.deciders[leader]
        assert state is not None
        seen = status(state, world.now)
        said.append(progress.update(seen, world.now))
        if seen.groups[0].phase in ("active", "held"):
            return seen, list(filter(None, said))
        world.run(0.1)


def test_a_switchover_that_cost_a_host_says_so() -> None:
    world = World(cluster())
    world.run(30.0)
    world.hosts["alpha"].stop_fails = True
    world.ask("switchover")
    progress = Progress("g0")
    end, _ = followed(world, progress)
    assert (end.groups[0].phase, end.groups[0].owner) == ("active", "beta")
    assert "alpha was switched off for it" in progress.switched_off(end)


def test_who_waits_is_told_for_what() -> None:
    world = World(cluster())
    world.run(30.0)
    world.deaf.add("alpha")
    world.ask("switchover")
    progress = Progress("g0")
    _, said = followed(world, progress)
    assert said[0] == "it is being stopped on alpha"


async def command(world, monkeypatch, action, target=None, *, step=0.01):
    """Run a command against the world, which advances by `step` with each question for a status."""

    class Leader:
        async def request(self, _subject, request, _reply, **_options):
            if isinstance(request, GroupRequest):
                return world.ask(request.action, request.target)
            world.run(step)
            while world.leader() is None:
                world.run(step)
            return status(world.deciders[world.leader()], world.now, brief=True)

    monkeypatch.setattr("holdfast.client.leader.POLL", 0.0)
    monkeypatch.setattr("holdfast.client.leader.monotonic", lambda: world.now)
    request = GroupRequest(action=action, group="g0", target=target, operator="ann")
    return await request_and_wait(Leader(), request, 60.0, quiet=True, itself=False)


@pytest.mark.parametrize("action", ["switchover", "start"])
async def test_a_request_succeeds_while_the_record_is_ahead_of_the_pulse(action, monkeypatch):
    world = World(cluster())
    world.run(30.0)
    world.ask("switchover")
    while waiting(shown(world)):
        world.run(0.001)
    assert (shown(world).owner, shown(world).runs) == ("beta", False)
    outcome = await command(world, monkeypatch, action, "beta", step=0.001)
    assert (outcome.done, outcome.changed, outcome.owner) == (True, False, "beta"), outcome


@pytest.mark.parametrize(
    ("action", "target", "owner"),
    [("switchover", "beta", "beta"), ("start", None, "beta"), ("stop", None, None)],
)
async def test_a_request_succeeds_while_a_dead_owner_is_only_suspected(
    action, target, owner, monkeypatch
):
    world = World(cluster(fencing="lease-only"))
    world.run(30.0)
    world.kill("alpha")
    outcome = await command(world, monkeypatch, action, target)
    assert (outcome.done, outcome.owner) == (True, owner), outcome
    assert "alpha was" not in outcome.reason


@pytest.mark.parametrize(("scope", "name"), [("cluster", "w"), ("group", "g0"), ("node", "alpha")])
async def test_no_command_waits_for_a_failover_that_maintenance_forbids(scope, name, monkeypatch):
    world = World(cluster(fencing="lease-only"))
    world.run(30.0)
    world.maintain(scope, name)
    world.run(1.0)
    world.kill("alpha")
    world.run(30.0)
    began = world.now
    outcome = await command(world, monkeypatch, "start")
    assert not outcome.done, outcome
    assert world.now - began < 10.0


async def test_a_start_waits_for_the_failover_from_a_host_that_dies_in_a_drain(monkeypatch):
    world = World(cluster(fencing="lease-only"))
    world.run(30.0)
    assert isinstance(world.maintain("node", "alpha", drain=True), Begun)
    world.run(1.0)
    world.kill("alpha")
    outcome = await command(world, monkeypatch, "start")
    assert (outcome.done, outcome.owner) == (True, "beta"), outcome


async def test_no_command_waits_for_a_failover_that_needs_a_person(monkeypatch):
    world = World(cluster(device=False))
    world.run(30.0)
    world.kill("alpha")
    world.run(30.0)
    began = world.now
    outcome = await command(world, monkeypatch, "start")
    assert not outcome.done, outcome
    assert world.now - began < 10.0


def test_a_silent_owner_that_returns_and_is_then_switched_off_is_named():
    world = World(cluster())
    world.run(30.0)
    world.hosts["alpha"].stop_fails = True
    world.ask("switchover")
    progress = Progress("g0", silent={world.hosts["alpha"].boot})
    end, _ = followed(world, progress)
    assert "alpha was switched off for it" in progress.switched_off(end)
