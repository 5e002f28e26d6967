"""Publishes which groups are active on this node: to load balancers and to role commands.

A role command is the operator's, and runs as `COMMAND GROUP ROLE NODE`. Nothing waits for it. One
runs for each group at a time; the next gets the newest role, so a change that was undone meanwhile
is skipped. The last reported roles are on disk, so a restart misses no change.
"""

import asyncio
import logging
import os
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Literal

import msgspec

from holdfast import clock
from holdfast.config.model import ClusterFile
from holdfast.events import Draft
from holdfast.events.fields import group_entity
from holdfast.events.hands import RoleCommandFailed
from holdfast.ids import uuid7
from holdfast.local import programs
from holdfast.local.files import replace_atomically
from holdfast.local.program_logs import ROLE_COMMAND, ProgramLog
from holdfast.recovery.shell.emitter import Emitter
from holdfast.recovery.shell.groups.actor import Actor
from holdfast.recovery.shell.role_endpoint import Standing
from holdfast.recovery.shell.role_port import RolePort
from holdfast.rescue.runtime import Standalone
from holdfast.service import Runtime

COMMAND_DEADLINE = 60.0
FILE = "roles.json"
_log = logging.getLogger("holdfast.recovery")
ActiveGroups = Mapping[str, bool]
"""Whether each group is active here; one whose role is changing is not in it."""
_ROLES = {"active": True, "recovering": True, "stopped": False, "failed": False}
"""What a phase says of the role; the others say that it is changing, or not known."""


class RoleCommands:
    """`commands`: by group. `failed` is told of those that did not end well."""

    def __init__(
        self,
        commands: Mapping[str, list[str]],
        node: str,
        folder: Path,
        roles: Callable[[], ActiveGroups],
        failed: Callable[[RoleCommandFailed], object],
    ) -> None:
        self._commands = commands
        self._node, self._file, self._roles, self._failed = node, folder / FILE, roles, failed
        self._changed = asyncio.Event()
        self._reported = self._read()

    def use(self, commands: Mapping[str, list[str]]) -> None:
        """The cluster file has changed."""
        self._commands = commands
        self._changed.set()

    def changed(self) -> None:
        """Something may have changed."""
        self._changed.set()

    async def run(self) -> None:
        """Tell changes until cancelled; what runs then is ended."""
        running: dict[str, asyncio.Task[None]] = {}
        try:
            while True:
                await self._changed.wait()
                self._changed.clear()
                for group, active in self._roles().items():
                    if not self._commands.get(group) or group in running:
                        continue
                    if self._reported.get(group, False) == active:
                        continue
                    task = asyncio.create_task(
                        self._report(group, self._commands[group], active=active)
                    )
                    running[group] = task
                    task.add_done_callback(partial(self._ended, running, group))
        finally:
            for task in running.values():
                task.cancel()
            await asyncio.gather(*running.values(), return_exceptions=True)

    def _ended(self, running: dict[str, asyncio.Task[None]], group: str, _: object) -> None:
        del running[group]
        self._changed.set()

    async def _report(self, group: str, command_: list[str], *, active: bool) -> None:
        role: Literal["active", "inactive"] = "active" if active else "inactive"
        self._reported[group] = active
        argv = [*command_, group, role, self._node]
        names = {"HOLDFAST_GROUP": group, "HOLDFAST_ROLE": role, "HOLDFAST_NODE": self._node}
        environment = {**os.environ, **names}
        environment.pop("NOTIFY_SOCKET", None)
        result = await programs.run(argv, COMMAND_DEADLINE, environment)
        if not result.ok:
            reason = result.explain(ProgramLog(group, ROLE_COMMAND), f"role {role}")
            _log.error("the command for %s being %s here failed: %s", group, role, reason)
            self._failed(RoleCommandFailed(group=group, node=self._node, role=role, reason=reason))
        await asyncio.to_thread(self._write)

    def _read(self) -> dict[str, bool]:
        try:
            return msgspec.json.decode(self._file.read_bytes(), type=dict[str, bool])
        except OSError, msgspec.DecodeError:
            return {}  # then a group that is active here is told as a change

    def _write(self) -> None:
        try:
            replace_atomically(self._file, msgspec.json.encode(self._reported))
        except OSError as error:
            _log.warning("%s: %s; a restart may repeat role commands", self._file, error.strerror)


class Roles:
    """Runs beside the groups, and delays none of their work."""

    def __init__(
        self,
        rt: Runtime | Standalone,
        actors: Mapping[str, Actor],
        leased_until: Callable[[], float],
        emitter: Emitter,
    ) -> None:
        """`leased_until` gives the monotonic time up to which the groups may surely run."""
        self._rt, self._actors, self._emitter = rt, actors, emitter
        self._leased_until, self._port = leased_until, rt.cluster.cluster.group_port or 0
        self._role_port = RolePort(rt.state, self._standing)
        self._commands = RoleCommands(
            _commands(rt.cluster), rt.place, rt.state, self._roles, self._failed
        )

    def reconfigured(self) -> None:
        """The cluster file is another one now."""
        self._commands.use(_commands(self._rt.cluster))

    def changed(self) -> None:
        """A group, or the lease, has changed."""
        if self._port:
            self._role_port.tell()
        self._commands.changed()

    async def run(self) -> None:
        """Tell changes of role until cancelled."""
        await self._commands.run()

    async def answer(self) -> None:
        """Have load balancers answered until cancelled, if the cluster file says so."""
        if self._port:
            await self._role_port.run()
        else:
            self._role_port.tell()  # this ends a process that answers at a former port

    def _standing(self) -> Standing:
        return Standing(
            node=self._rt.place,
            addresses=self._rt.cluster.nodes[self._rt.place].all_addresses(),
            port=self._port,
            at=clock.monotonic(),
            until=self._leased_until(),
            phases={
                name: "active" if actor.state.sending() else actor.state.phase
                for name, actor in self._actors.items()
            },
            instances={
                name: [resource.instance for resource in actor.watched() if resource.pid]
                for name, actor in self._actors.items()
            },
        )

    def _roles(self) -> dict[str, bool]:
        return {
            name: _ROLES[actor.state.phase]
            for name, actor in self._actors.items()
            if actor.state.phase in _ROLES
        }

    def _failed(self, data: RoleCommandFailed) -> None:
        self._emitter.emit(Draft(id=uuid7(), data=data, entity=group_entity(data.group)))


def _commands(cluster: ClusterFile) -> dict[str, list[str]]:
    return {name: group.on_role_change for name, group in cluster.groups.items()}
