"""A start beyond its time-out: it goes on while it lives, if no other node is better."""

import asyncio
from pathlib import Path

import pytest

from holdfast.config.model import CommandCheck, ProcessResource
from holdfast.kinds.base import ResourceState, RunAction, Running, Stopped
from holdfast.local.stopping import end
from holdfast.recovery.shell.groups.executor import Executor
from holdfast.recovery.shell.turns import Turns
from holdfast.structs import replace
from tests.support.waiting import until


class Program:
    """It runs from its start on; `died` is its end."""

    def __init__(self, *, watched: bool) -> None:
        self.died, self._watched = asyncio.Event(), watched

    async def start(self, _: RunAction) -> Running:
        if self._watched:
            return Running("1:1", self.died, lambda: "exit 1")
        return Running("epoch:1.1", lives=self._lives)

    async def _lives(self) -> bool:
        return not self.died.is_set()

    async def stop(self, _: RunAction) -> Stopped:
        raise AssertionError("nobody asks for it")

    def alive(self, _: ResourceState) -> bool:
        return not self.died.is_set()


def made(program: Program, ready: Path) -> Executor:
    check = CommandCheck(command=["test", "-e", str(ready)], deadline=5.0)
    return Executor({"db": program}, {"db": ProcessResource(command=["db"], checks=[check])})


def start(patience: float) -> RunAction:
    return RunAction(
        number=1,
        verb="start",
        group="web",
        resource="db",
        epoch=1,
        known=ResourceState(),
        timeout=0.3,
        incident="i",
        cause="c",
        patience=patience,
    )


async def test_it_is_given_up_at_its_time_out_and_the_key_is_named(tmp_path: Path) -> None:
    done = await made(Program(watched=True), tmp_path / "ready").run(start(0.0))
    assert not done.ok
    assert "raise `start_timeout`" in done.reason


async def test_it_goes_on_where_no_node_is_better_and_says_so(tmp_path: Path) -> None:
    ready = tmp_path / "ready"
    executor = made(Program(watched=True), ready)
    under_way = asyncio.create_task(executor.run(start(60.0)))
    await until(lambda: bool(executor.slow), within=30.0, what="beyond its time-out")
    assert "db is not up after 0.3 s (`start_timeout`)" in executor.slow
    ready.touch()
    assert (await under_way).ok
    assert executor.slow == ""


@pytest.mark.parametrize("watched", [True, False])
async def test_it_fails_at_once_when_it_ends(tmp_path: Path, watched: bool) -> None:
    program = Program(watched=watched)
    executor = made(program, tmp_path / "ready")
    under_way = asyncio.create_task(executor.run(start(600.0)))
    await until(lambda: bool(executor.slow), within=30.0, what="beyond its time-out")
    program.died.set()
    done = await asyncio.wait_for(under_way, 30.0)
    assert "it ended while it was starting" in done.reason


class Hanging:
    """A kind whose starts never end."""

    def __init__(self):
        self.begun = []

    async def start(self, action):
        self.begun.append(action.number)
        await asyncio.Event().wait()


@pytest.mark.parametrize(("pause", "later"), [(3600.0, []), (0.0, range(8, 20))])
async def test_starts_take_turns_but_wait_for_none_that_hangs(pause, later):
    kind, turns, configs = Hanging(), Turns(pause=pause), {"db": ProcessResource(command=["db"])}
    actions = [replace(start(0.0), number=number, timeout=3600.0) for number in range(20)]
    actions.append(replace(actions[0], number=99, move="a paused guest waits"))
    tasks = [
        asyncio.create_task(Executor({"db": kind}, configs, turns=turns).run(one))
        for one in actions
    ]
    expected = [*range(8), 99, *later]
    await until(lambda: len(kind.begun) >= len(expected))
    assert kind.begun == expected
    await end(*tasks[:8])
    await until(lambda: 15 in kind.begun, what="an abandoned start passes its turn on")
    await end(*tasks)
