"""The `process` kind: runs a program, which counts as stopped once all its descendants are gone."""

import asyncio
from collections.abc import Callable
from pathlib import Path

from holdfast.kinds.base import ActionFailed, ResourceState, RunAction, Running, Spawned, Stopped
from holdfast.kinds.command.kind import missing
from holdfast.kinds.process.section import ProcessResource, filled
from holdfast.kinds.site import Site
from holdfast.local import action_time, cgroup, proctable
from holdfast.local.cgroup import Cgroup
from holdfast.local.child_log import size, written_since
from holdfast.local.environment import clean_environment
from holdfast.local.program_logs import ProgramLog
from holdfast.workloads import footprint, launcher, logins, processes
from holdfast.workloads.deadman import DeadMan
from holdfast.workloads.footprint import Footprint
from holdfast.workloads.launcher import HANGS, Launcher
from holdfast.workloads.processes import Process, Workload
from holdfast.workloads.termination import NotEnded, terminate

FOREGROUND = 'make it stay in the foreground, or use `kind = "command"` with start, stop and probe'
__all__ = ["make", "missing"]


class ProcessKind:
    """`spawned` is told of a new process the moment it exists."""

    def __init__(
        self,
        config: ProcessResource,
        *,
        node: str,
        log: Path,
        dead_man: DeadMan,
        spawned: Callable[[Spawned], None],
    ) -> None:
        self._config, self._node, self._log = config, node, log
        self._dead_man, self._spawned = dead_man, spawned
        self._launcher = Launcher()
        # One log per resource and host: no two clusters on a machine share the name.
        self._name = str(log.absolute())

    async def start(self, action: RunAction) -> Running:
        """Spawn it. Being checked is the caller's part."""
        token, group = action.known.token, self._cgroup()
        fill = action.group, action.epoch, self._node
        configured = {k: filled(v, *fill) for k, v in self._config.environment.items()}
        log, before = ProgramLog(action.group, action.resource), size(self._log)
        try:
            child = await self._launcher.launch(
                self._config.wrapped([filled(word, *fill) for word in self._config.command]),
                environment={
                    **clean_environment(),
                    logins.VARIABLE: logins.of_log(self._log),
                    **configured,
                    processes.TOKEN_VARIABLE: token,
                    processes.NAME_VARIABLE: self._name,
                },
                directory=self._config.directory,
                log=self._log,
                cgroup=group,
                not_after=self._dead_man.due_at,
                born=lambda process: self._dead_man.hold(token, process, group),
            )
        except OSError as error:
            raise ActionFailed(f"{self._config.command[0]}: {error.strerror or error}") from error
        instance = child.process.instance
        self._spawned(Spawned(action.resource, token, instance, child.process.pid))
        return Running(instance, child.ended, lambda: self._epitaph(child, group, log, before))

    async def stop(self, action: RunAction) -> Stopped:
        """In order, with all that it started, until none of that is left."""
        deadline = action_time.now() + action.timeout
        try:
            found, killed = await terminate(self._workload(action.known), action.timeout)
        except NotEnded as error:
            raise ActionFailed(str(error)) from error
        if not await self._launcher.settled(deadline - action_time.now()):
            raise ActionFailed(HANGS)
        await asyncio.to_thread(self._cgroup().remove)
        by_dead_man = self._dead_man.drop(action.known.token)
        return Stopped(found=found or by_dead_man, killed=killed or by_dead_man)

    async def footprint(self, known: ResourceState) -> Footprint:
        """The program, and what it starts."""
        return footprint.of_programs(self._cgroup(), self._log, self._dead_man.held(known.token))

    def alive(self, known: ResourceState) -> bool:
        """Whether the leader lives."""
        process = processes.parse_instance(known.instance)
        return process is not None and processes.alive(process)

    def hold(self, known: ResourceState) -> None:
        """Put what an earlier run of this service left behind under the dead man's switch."""
        if known.token:
            leader = processes.parse_instance(known.instance)
            self._dead_man.hold(known.token, leader, self._cgroup())

    def _workload(self, known: ResourceState) -> Workload:
        # A start that was given up may know its process while the journal does not yet.
        held = self._dead_man.held(known.token) if known.token else None
        leader = held.leader if held else processes.parse_instance(known.instance)
        kin = held.kin if held else frozenset[Process]()
        return Workload(leader, known.token, self._name, self._cgroup(), kin)

    def _cgroup(self) -> Cgroup:
        return cgroup.of_log(self._log)

    def _epitaph(self, child: launcher.Child, group: Cgroup, log: ProgramLog, before: int) -> str:
        how = child.how() + log.refer_to(written_since(self._log, before))
        if child.code != 0:
            return how
        left = processes.related(Workload(child.process, "", cgroup=group), proctable.table())
        if not left:  # without a control group, a daemon in a session of its own is not seen
            return f"{how}; if it went into the background, {FOREGROUND}"
        pid = min(process.pid for process in left)
        return f"it exited with 0 and left process {pid} running in the background: {FOREGROUND}"


def make(config: ProcessResource, site: Site) -> ProcessKind:
    """For recovery."""
    return ProcessKind(
        config, node=site.node, log=site.log, dead_man=site.dead_man, spawned=site.spawned
    )
