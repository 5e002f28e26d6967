"""The operator's command for a group's change of role on this node: `COMMAND GROUP ROLE NODE`.

Nothing waits for it. One runs for each group at a time; when it ends, the newest role is told, and
what changed back meanwhile is not. What was told last is on disk, so a restart misses no change.
"""

import asyncio
import logging
import os
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Literal

import msgspec

from holdfast.checks import command
from holdfast.config.model import CommandCheck
from holdfast.events.hands import RoleCommandFailed
from holdfast.local.files import replace_atomically

DEADLINE = 60.0
FILE = "roles.json"
_log = logging.getLogger("holdfast.recovery")

Roles = Mapping[str, bool]
"""Whether each group is active here; one whose role is changing is not in it."""


class RoleCommands:
    """`commands`: by group. `failed` is told of those that did not end well."""

    def __init__(
        self,
        commands: Mapping[str, list[str]],
        node: str,
        folder: Path,
        roles: Callable[[], Roles],
        failed: Callable[[RoleCommandFailed], object],
    ) -> None:
        self._commands = commands
        self._node, self._file, self._roles, self._failed = node, folder / FILE, roles, failed
        self._changed = asyncio.Event()
        self._told = self._read()

    def use(self, commands: Mapping[str, list[str]]) -> None:
        """The cluster file has changed."""
        self._commands = commands
        self._changed.set()

    def look(self) -> None:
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
                    if self._told.get(group, False) == active:
                        continue
                    task = asyncio.create_task(
                        self._tell(group, self._commands[group], active=active)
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

    async def _tell(self, group: str, command_: list[str], *, active: bool) -> None:
        role: Literal["active", "inactive"] = "active" if active else "inactive"
        self._told[group] = active
        words = [*command_, group, role, self._node]
        names = {"HOLDFAST_GROUP": group, "HOLDFAST_ROLE": role, "HOLDFAST_NODE": self._node}
        environment = {**os.environ, **names}
        environment.pop("NOTIFY_SOCKET", None)
        result = await command.run(CommandCheck(command=words, deadline=DEADLINE), environment)
        if not result.ok:
            _log.error("the command for %s being %s here failed: %s", group, role, result.reason)
            self._failed(
                RoleCommandFailed(
                    group=group, node=self._node, role=role, reason=result.reason[:1000]
                )
            )
        await asyncio.to_thread(self._write)

    def _read(self) -> dict[str, bool]:
        try:
            return msgspec.json.decode(self._file.read_bytes(), type=dict[str, bool])
        except (OSError, msgspec.DecodeError):
            return {}  # then a group that is active here is told as a change

    def _write(self) -> None:
        try:
            replace_atomically(self._file, msgspec.json.encode(self._told))
        except OSError as error:
            _log.warning("%s: %s; a restart may repeat role commands", self._file, error.strerror)
