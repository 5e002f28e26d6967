"""The command that the page shows is the one that `holdfast` takes, and its preview comes true."""

import shlex

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.console.cli import build
from holdfast.errors import HoldfastError
from holdfast.failover_decider.inputs.codec import Snapshot
from holdfast.failover_decider.whatif.prediction import predict
from holdfast.web.core import actions
from holdfast.web.core.actions import Action, Preview
from tests.support.decider_world import World, cluster

ACTIONS = {
    "switchover": Action(kind="switchover", group="g0", node="beta", reason="a b"),
    "drain": Action(kind="drain", node="alpha", lasts="1 h 30 min", reason="-x"),
    "on": Action(kind="maintenance_on", group="g0", lasts="2h", reason="it's $HOME"),
    "off": Action(kind="maintenance_off", node="alpha"),
    "ack": Action(kind="acknowledge", incident="0199-ab", lasts="2h", reason="on it"),
}


@pytest.mark.parametrize("name", ACTIONS)
def test_the_command_line_takes_the_command(name: str) -> None:
    action = ACTIONS[name]
    actions.check(action)
    _, given_to_it, _ = build().parse_args(
        shlex.split(actions.command(action))[1:], exit_on_error=False
    )
    named = {action.group, action.node, action.incident, action.lasts, action.reason} - {None, ""}
    assert set(given_to_it.arguments.values()) == named


@settings(max_examples=60)
@given(st.text(max_size=200))
def test_any_reason_is_one_printable_word_of_the_command(reason: str) -> None:
    action = Action(kind="switchover", group="g0", reason=reason)
    command = actions.command(action)
    assert command.isprintable()
    assert shlex.split(command)[3:] in ([], ["--reason", action.why], [f"--reason={action.why}"])


@pytest.mark.parametrize(
    ("action", "problem"),
    [
        (Action(kind="switchover"), "names no group"),
        (Action(kind="drain", node="alpha", lasts="30"), "not a duration"),
        (Action(kind="maintenance_on", lasts="2h", reason=" \n"), "is missing"),
        (Action(kind="maintenance_off", node="alpha", group="g0"), "a node and a group"),
    ],
)
def test_an_incomplete_action_is_refused(action: Action, problem: str) -> None:
    with pytest.raises(HoldfastError, match=problem):
        actions.check(action)


def previewed(world: World, action: Action) -> Preview:
    snapshots = {
        name: Snapshot(state=state, voter=world.voters[name], now=world.now)
        for name, state in world.deciders.items()
        if state is not None
    }
    return actions.preview(
        action, msgspec.to_builtins(predict(actions.question(action), snapshots))
    )


def test_the_preview_of_a_drain_says_who_moves_and_who_stays() -> None:
    world = World(cluster(policies={"g0": {}, "g1": {"nodes": ["alpha"]}}))
    world.run(8.0)
    shown = previewed(world, ACTIONS["drain"])
    assert [line for line in shown.lines if "moves" in line] == ["g0 moves from alpha to beta"]
    assert [line.partition(":")[0] for line in shown.harm] == ["g1 would stay on alpha"]
    assert shown.command == "holdfast whatif 'drain alpha'"


def test_the_preview_of_the_end_of_a_maintenance_shows_what_was_held_back() -> None:
    world = World(cluster())
    world.run(8.0)
    assert previewed(world, ACTIONS["on"]).harm == []
    world.maintain("group", "g0")
    world.run(1.0)
    world.report("alpha", "failed")
    world.run(5.0)
    assert world.record().owner == "alpha"
    shown = previewed(world, Action(kind="maintenance_off", group="g0"))
    assert shown.lines[0].startswith("g0 moves from alpha to beta")
    world.maintain("group", "g0", on=False)
    world.run(10.0)
    assert world.record().owner == "beta"
