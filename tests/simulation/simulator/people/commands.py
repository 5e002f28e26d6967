"""Workloads that commands start, stop and probe: the real executor and kind, on a modelled host."""

import asyncio
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from holdfast.config.model import CommandResource
from holdfast.kinds.base import ActionFailed, RunAction, Stopped, epoch_instance
from holdfast.kinds.command.kind import CommandKind
from holdfast.recovery.core.messages import ActionDone
from holdfast.recovery.shell.groups.executor import Executor
from holdfast.structs import replace
from tests.simulation.simulator.machine import Process
from tests.simulation.simulator.storage.loop import VirtualLoop

if TYPE_CHECKING:
    from tests.simulation.simulator.people.programs import Programs
    from tests.simulation.simulator.recovery import Actor, RecoveryService

NO_LOG = Path("/nowhere")
LOOKS_AGAIN = 0.25


class Commands(CommandKind):
    """The kind as it is, but for the processes."""

    def __init__(
        self, config: CommandResource, recovery: RecoveryService, programs: Programs
    ) -> None:
        idle: Any = SimpleNamespace(
            hold=lambda *_: None, drop=lambda _: False, due_at=lambda: float("inf")
        )
        super().__init__(
            config, node=recovery.place.name, log=NO_LOG, dead_man=idle, spawned=lambda _: None
        )
        self._recovery, self._programs = recovery, programs
        self._machine = recovery.world.machines[recovery.place.name]

    async def stop(self, action: RunAction) -> Stopped:
        """There are no control groups here: what remains is told to end by the command alone."""
        return await self.by_commands(action)

    async def _run(
        self,
        command: list[str],
        action: RunAction,
        timeout: float,
        *,
        group: Any = None,
        not_after: Callable[[], float] = float,
        born: Callable[[Any], None] = lambda _: None,
    ) -> tuple[int | None, str]:
        if timeout <= 0:
            return None, "had no time left"
        await asyncio.sleep(self._programs.chance.uniform(0.002, 0.02))
        if self._programs.is_missing(self._recovery.place.name, action.group):
            return 127, "exited 127"
        match command[0]:
            case "probe":
                there = self._present(action)
                up = any(map(self._programs.is_up, there)) or self._hangs(action)
                dying = self._programs.ending.intersection(there)
                return (0, "exited 0") if there and (up or dying) else (7, "exited 7")
            case "start":
                return await self._begin(action, timeout)
            case _:
                return self._end(action)

    async def _end_earlier(self, action: RunAction) -> None:
        """What a start command that was given up began ends with it, or nothing is believed."""
        for process in self._present(action):
            if process in self._programs.begun:
                self._machine.kill(process, "is killed with the command that began it")
        if self._programs.begun.intersection(self._present(action)):
            raise ActionFailed("a command that was given up may still take effect")

    def _present(self, action: RunAction) -> list[Process]:
        there = self._machine.of(action.group)
        return [process for process in there if process.resource == action.resource]

    async def _begin(self, action: RunAction, timeout: float) -> tuple[int | None, str]:
        """The command returns when the program works, or a little before."""
        recovery, began = self._recovery, self._recovery.clock()
        if recovery.dead_man.due():
            return 1, "the lease is about to end"
        if not self._present(action):
            token = action.known.token
            process = self._machine.spawn(action.group, action.resource, action.epoch, token)
            process.instance = epoch_instance(action)
            recovery.dead_man.hold(token, [process])
            self._programs.started(process)
        while not all(map(self._programs.is_nearly_up, self._present(action))):
            if recovery.clock() - began > timeout:
                for process in self._present(action):
                    self._machine.kill(process, "is killed: its start took too long")
                return None, f"took longer than {timeout:.1f} s and was killed"
            await asyncio.sleep(LOOKS_AGAIN)
        self._programs.begun.difference_update(self._present(action))
        return (0, "exited 0") if self._present(action) else (1, "exited 1")

    def _hangs(self, action: RunAction) -> bool:
        hangs = {"stop_hangs", "unkillable"} & self._machine.moods
        return bool(hangs) or action.group in self._machine.stuck

    def _end(self, action: RunAction) -> tuple[int, str]:
        """It tells the program to end, and returns at once."""
        if not self._hangs(action):
            for process in self._present(action):
                self._programs.told_to_end(self._machine, process)
        return 0, "exited 0"


class CommandAction:
    """One action in flight. Given up, it does nothing more; what it did stays done."""

    def __init__(self, recovery: RecoveryService, actor: Actor, order: RunAction) -> None:
        self._recovery, self._actor, self._order = recovery, actor, order
        self._task: asyncio.Task[Any] | None = None
        self._ended = False

    def begin(self) -> None:
        """Let the executor carry it out."""
        recovery, order = self._recovery, self._order
        programs = recovery.world.programs
        assert programs is not None
        config = self._actor.plan.resources[order.resource]
        assert isinstance(config, CommandResource)
        if recovery.volumes is None:
            recovery.volumes = VirtualLoop(recovery, programs.loops)
        kind = Commands(config, recovery, programs)
        executor = Executor({order.resource: kind}, {order.resource: config})
        recovery.after(0.0005, recovery.volumes.enter, self._run, executor)

    def _run(self, executor: Executor) -> None:
        assert self._recovery.volumes is not None
        if not self._ended:
            self._task = self._recovery.volumes.work(self._carry_out(executor), self._order.verb)

    async def _carry_out(self, executor: Executor) -> None:
        done = await executor.run(self._order)
        if not self._ended:
            self._recovery.after(0.0, self._tell, replace(done, number=self._order.number))

    def _tell(self, done: ActionDone) -> None:
        if self._ended:
            return
        self._ended = True
        if self._order.verb == "stop" and done.ok:
            killed = self._recovery.dead_man.drop(self._order.known.token)
            done = replace(done, found=done.found or killed)
        self._recovery.turn(self._actor, done)

    def give_up(self) -> None:
        """Another action takes its place."""
        self._ended = True
        if self._task is not None:
            self._recovery.after(0.0, self._cancel)

    def _cancel(self) -> None:
        if self._task is not None and self._recovery.volumes is not None:
            self._recovery.volumes.enter(self._task.cancel)
