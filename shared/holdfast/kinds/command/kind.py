"""The `command` kind: runs the start, stop and probe commands. Only the probe decides the state."""

import asyncio
import errno
import math
from collections.abc import Callable
from pathlib import Path
from typing import ClassVar

from holdfast.checks import probe
from holdfast.checks.probe import Answer
from holdfast.kinds.base import (
    ActionFailed,
    ResourceState,
    RunAction,
    Running,
    RunsOn,
    Spawned,
    Stopped,
    Unable,
    epoch_instance,
)
from holdfast.kinds.command.section import CommandResource
from holdfast.kinds.program import ProgramSection
from holdfast.kinds.section import ResourceSection
from holdfast.kinds.site import Site
from holdfast.local import action_time, cgroup, programs
from holdfast.local.cgroup import Cgroup
from holdfast.local.child_log import KILLED, last_line_of, size, written_since
from holdfast.local.environment import of_resource
from holdfast.local.program_logs import ProgramLog
from holdfast.timing import backoff
from holdfast.workloads import footprint, logins, processes
from holdfast.workloads.deadman import DeadMan
from holdfast.workloads.footprint import Footprint
from holdfast.workloads.launcher import HANGS, Child, Launcher
from holdfast.workloads.processes import Process, Workload

KILL_GRACE = 2.0
LOOKUP_WITHIN = 5.0
LAST_PROBE = 1.5
"""Seconds for the probe when a stop has used up its time: with the grace, within OVERTIME."""
ASK_AGAIN = 0.1
ASK_AT_LEAST = 1.0
"""Seconds between two looks of the probe at what is on its way; the pause grows."""
_AS_A_SHELL = {errno.ENOENT: 127, errno.ENOTDIR: 127, errno.EACCES: 126, errno.ENOEXEC: 126}
"""A script that is missing means the same whether a shell was to run it or we were."""
NO_SUCH_USER = 2
"""Exit code of getent."""


class CommandKind:
    """Its commands get HOLDFAST_GROUP, _RESOURCE, _EPOCH and _NODE in their environment.

    A command that was given up and does not end may still do what it was for, so nothing is
    believed before it has ended. A start command, and what it leaves running, is under the dead
    man's switch; `spawned` is told of it, so that a restart of this service finds it.
    """

    may_be_half_up: ClassVar[bool] = False
    """Whether the probe also says "stopped" of a resource of which only a part has ended."""
    cannot_stop: ClassVar[frozenset[int]] = frozenset()
    """With `may_be_half_up`: exit codes of a stop command that found nothing to act on."""

    def __init__(
        self,
        config: CommandResource,
        *,
        node: str,
        log: Path,
        dead_man: DeadMan,
        spawned: Callable[[Spawned], None],
        start_verifies: bool = False,
        published: Callable[[bytes], str] = lambda _: "",
    ) -> None:
        """`start_verifies`: the start command checks its own result, so a start needs no probe.

        `published` is that of the resource's section.
        """
        self._start_verifies, self._published = start_verifies, published
        self._config, self._node, self._log = config, node, log
        self._dead_man, self._spawned = dead_man, spawned
        self._launcher = Launcher()
        self._before = 0
        """How long the log was before the last command."""
        self._unended: set[Process] = set()

    async def start(self, action: RunAction) -> Running:
        """Run the start command, then ask the probe until it runs: many return before it does.

        Where the probe says that it cannot run, nothing is executed. The caller limits the time.
        """
        await self._end_earlier(action)
        if not self._start_verifies:
            answer, output = await self._ask(action, action.timeout)
            if answer is Answer.ABSENT:
                raise Unable(f"it cannot run here, nothing was executed: the probe {output}")
        token = action.known.token

        group = cgroup.of_log(self._log)

        def born(process: Process) -> None:
            self._dead_man.hold(token, process, group)
            self._spawned(Spawned(action.resource, token, process.instance, 0))

        code, output = await self._run(
            self._config.start,
            action,
            action.timeout + action.patience,
            group=group,
            not_after=self._dead_man.due_at,
            born=born,
        )
        if code is not None and not group.populated():
            self._dead_man.drop(token)
        if code != 0:
            raise ActionFailed(f"the start command {output}")
        if not self._start_verifies:
            await self._until_it_runs(action)
        return Running(epoch_instance(action), lives=lambda: self._lives(action))

    async def _until_it_runs(self, action: RunAction) -> None:
        """A little less than the caller waits, so that the reason is told."""
        asked = action_time.now()
        pause = ASK_AGAIN
        while True:
            answer, output = await self._ask(action, action.timeout)
            if answer is Answer.RUNNING:
                return
            # What says neither yes nor no, as a database in its recovery, lives.
            more = 0.0 if answer is Answer.STOPPED else action.patience
            if action_time.now() + pause > asked + 0.9 * action.timeout + more:
                waited = action_time.now() - asked
                raise ActionFailed(
                    f"after the start command, the probe {output}, even {waited:.0f} s later; "
                    "if it needs longer, raise `start_timeout`"
                )
            await asyncio.sleep(pause)
            pause = backoff(pause, ASK_AT_LEAST)

    async def _lives(self, action: RunAction) -> bool:
        answer, _ = await self._ask(action, action.timeout)
        return answer is not Answer.STOPPED

    async def stop(self, action: RunAction) -> Stopped:
        """By its commands. What they leave running is part of its footprint."""
        stopped = await self.by_commands(action)
        killed = self._dead_man.drop(action.known.token) or stopped.killed
        return Stopped(found=stopped.found or killed, killed=killed)

    async def footprint(self, known: ResourceState) -> Footprint:
        """What its commands start."""
        held = self._dead_man.held(known.token)
        return footprint.of_programs(cgroup.of_log(self._log), self._log, held)

    async def by_commands(self, action: RunAction) -> Stopped:
        """Probe; if it runs, or the probe does not know, stop it, and probe until it is gone.

        What was not started here since it was last seen to be stopped does not run because a probe
        cannot tell: it may be gone with the program, which nobody has to switch off a host for.
        """
        deadline = action_time.now() + action.timeout
        await self._end_earlier(action)
        # A probe that hangs with the resource must leave the stop command its time.
        first = action.timeout / 4 if action.known.may_run else action.timeout
        answer, output = await self._ask(action, first)
        known = action.known
        # What was begun and never seen to run may come up yet: it is told to stop in any case.
        starting = known.may_run and (known.state != "running" or self.may_be_half_up)
        if answer is Answer.STOPPED and not starting:
            return Stopped(found=False)
        if answer is Answer.ABSENT and not known.may_run:
            return Stopped(found=False)
        if known.state == "stopped" and answer is not Answer.RUNNING:
            return Stopped(found=False)
        found = answer is Answer.RUNNING or (known.may_run and answer is not Answer.STOPPED)
        code, how = await self._run(self._config.stop, action, deadline - action_time.now())
        killed = last_line_of(self._read_output()).startswith(KILLED)
        doubted = self.may_be_half_up and known.may_run and code not in {0, *self.cannot_stop}
        pause = ASK_AGAIN
        while True:
            left = deadline - action_time.now()
            answer, output = await self._ask(action, max(left, LAST_PROBE))
            if answer is Answer.STOPPED and not doubted:
                return Stopped(found=found, killed=killed)
            if code is not None and code != 0:
                # It said that it did not do it.
                failed = RunsOn if answer is Answer.RUNNING else ActionFailed
                raise failed(f"the stop command {how}; the probe {output}")
            if code is None:
                raise ActionFailed(f"the stop command {how}; the probe {output}")
            if left <= pause:
                raise ActionFailed(
                    f"after the stop command, the probe {output}, {action.timeout:g} s after it "
                    "was told to stop; if it needs longer, raise `stop_timeout`"
                )
            await asyncio.sleep(pause)
            pause = backoff(pause, ASK_AT_LEAST)

    def alive(self, known: ResourceState) -> bool:
        """Only its probe can tell, and that takes time: the monitor asks it."""
        return bool(known.instance)

    def hold(self, known: ResourceState) -> None:
        """What an earlier run of this service started is under the switch, too."""
        process, group = processes.parse_instance(known.instance), cgroup.of_log(self._log)
        if known.token and (process is not None or group.populated()):
            self._dead_man.hold(known.token, process, group)

    async def _end_earlier(self, action: RunAction) -> None:
        """Be sure that no command of an action that was given up runs on. Raises ActionFailed."""
        left = set(self._unended)
        if (begun := processes.parse_instance(action.known.instance)) is not None:
            left.add(begun)
        for process in left:
            if processes.alive(process) or process in self._unended:
                processes.kill(Workload(process, ""))
                if not await processes.wait_gone(Workload(process, ""), KILL_GRACE):
                    raise ActionFailed(
                        "a command that was given up may still take effect: SIGKILL did not end it "
                        f"(pid {process.pid} hangs in the kernel)"
                    )
                self._unended.discard(process)
        if not await self._launcher.settled(KILL_GRACE):
            raise ActionFailed(HANGS)

    async def _ask(self, action: RunAction, timeout: float) -> tuple[Answer, str]:
        """What the probe says, and how, with the cure if that is neither yes nor no."""
        code, output = await self._run(self._config.probe, action, timeout)
        answer = probe.read(code, last_line_of(self._read_output()))
        if answer in (Answer.ABSENT, Answer.UNCLEAR):
            output = f"{output} ({probe.explain(code)})"
        return answer, output

    async def _run(
        self,
        command: list[str],
        action: RunAction,
        timeout: float,
        *,
        group: Cgroup | None = None,
        not_after: Callable[[], float] = lambda: math.inf,
        born: Callable[[Process], None] = lambda _: None,
    ) -> tuple[int | None, str]:
        """Exit code and what became of it, in words. None: killed, as it took too long."""
        if timeout <= 0:
            return None, "had no time left"
        begun: list[Process] = []
        child: Child | None = None
        self._before = size(self._log)

        def noted(process: Process) -> None:
            begun.append(process)
            self._unended.add(process)
            born(process)

        try:
            async with action_time.timeout(timeout):
                child = await self._launcher.launch(
                    command,
                    environment=self._environment(action),
                    directory=None,
                    log=self._log,
                    cgroup=group,
                    not_after=not_after,
                    born=noted,
                )
                await child.ended.wait()
        except TimeoutError:
            pass
        except OSError as error:
            self._unended.difference_update(begun)
            code = _AS_A_SHELL.get(error.errno or 0) if error.filename == command[0] else None
            return code, f"cannot be run: {command[0]}: {error.strerror or error}"
        finally:
            # Given up or too slow: the whole group goes. What a finished command left runs on.
            if child is not None and child.code is not None:
                self._unended.difference_update(begun)
            else:
                for process in begun:
                    processes.kill(Workload(process, "", cgroup=group))
        if child is not None and child.code is not None:
            return child.code, f"exited with {child.code}{self._describe_output(action)}"
        for process in begun:
            if not await processes.wait_gone(Workload(process, "", cgroup=group), KILL_GRACE):
                return None, f"took longer than {timeout:.1f} s, and SIGKILL did not end it"
            self._unended.discard(process)
        return None, f"took longer than {timeout:.1f} s and was killed"

    def _read_output(self) -> bytes:
        return written_since(self._log, self._before)

    def _describe_output(self, action: RunAction) -> str:
        """Quote what the last command has published, or else name its log."""
        output = self._read_output()
        if words := self._published(output):
            return f": {words}"
        return ProgramLog(action.group, action.resource).refer_to(output)

    def _environment(self, action: RunAction) -> dict[str, str]:
        ours = of_resource(action.group, action.resource, action.epoch, self._node)
        return ours | {logins.VARIABLE: logins.of_log(self._log)} | self._config.environment


def make(
    config: ResourceSection,
    site: Site,
    commands: CommandResource | None = None,
    *,
    start_verifies: bool = False,
) -> CommandKind:
    """For this kind, and for every other one that consists of commands."""
    commands = commands or config.commands()
    if commands is None:
        raise TypeError(f"{type(config).__name__} has no commands, and its kind no `make`")
    return CommandKind(
        commands,
        node=site.node,
        log=site.log,
        dead_man=site.dead_man,
        spawned=site.spawned,
        start_verifies=start_verifies,
        published=config.published,
    )


async def missing(config: ProgramSection) -> str:
    """Why this node could not run it. A process asks, because a directory of users may hang."""
    if config.user is None:
        return ""
    asked = await programs.run(["getent", "passwd", config.user], LOOKUP_WITHIN)
    if asked.code == NO_SUCH_USER:
        return f"there is no user {config.user} on this node: add it, or correct `user`"
    return ""
