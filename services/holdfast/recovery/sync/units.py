"""Checks a unit against its new files, and makes its running instance use them."""

import asyncio
import os
from collections.abc import Collection, Sequence
from typing import Any

import msgspec

from holdfast import checks, clock
from holdfast.kinds.systemd import configuration, family
from holdfast.kinds.systemd.manager import manager
from holdfast.local import programs
from holdfast.recovery.served_certificates import find_outdated

TEST_WITHIN, RELOAD_WITHIN, SERVES_WITHIN, PAUSE = 30.0, 60.0, 15.0, 0.5
_TEST_OPTIONS = {"haproxy": "-c", "nginx": "-t", "sshd": "-t", "httpd": "-t"}
"""With this option added to its command, a program only tests its configuration."""
_RESPAWNS = ("haproxy", "nginx")
"""These report no failed reload: they only go on without new workers."""


class Unit(msgspec.Struct, frozen=True, kw_only=True):
    """A unit of the group on this node."""

    name: str
    properties: dict[str, Any]
    may_reload: bool
    """It is followed, or this node is the owner. Otherwise it should not run here."""
    may_restart: bool
    """It is followed, and has no clients here."""
    own_checks: Sequence[checks.ActiveCheck] = ()
    setting: checks.Setting | None = None

    @property
    def runs(self) -> bool:
        """Whether an instance runs that is to use the new files."""
        return self.may_reload and self.properties["ActiveState"] in ("active", "reloading")

    @property
    def command(self) -> list[str]:
        """The unit's command, with its variables unexpanded."""
        path, arguments, *_ = next(iter(self.properties.get("ExecStart", ())), ("", [""]))
        return [path, *arguments[1:]]

    def is_defined_by(self, paths: Collection[str]) -> bool:
        """Return whether one of these files takes effect only at the unit's next start."""
        own = configuration.unit_files([self.properties])
        return any(path in own or f"/{self.name}.d/" in path for path in paths)

    def action(self, paths: Collection[str]) -> str:
        """Return the verb of systemctl that makes the instance use these files; empty if none."""
        can_reload = self.runs and self.properties["CanReload"]
        if self.runs and self.may_restart and (self.is_defined_by(paths) or not can_reload):
            return "restart"
        return "reload" if can_reload else ""


async def read_daemons(name: str) -> dict[str, dict[str, Any]]:
    """Return the properties of the units that a resource stands for. Raises ActionFailed."""
    async with manager() as systemd:
        found = family.essential(await family.read(systemd, name))
        return {unit.name: await systemd.properties(unit.name) for unit in found if unit.daemon}


async def run_test(unit: Unit, moving: Sequence[str]) -> programs.Ended | None:
    """Run the program's own test of its configuration; None if it has none that is known.

    systemd runs it, so that it has the unit's variables and user.
    """
    async with manager() as systemd:
        unit = msgspec.structs.replace(unit, properties=await systemd.properties(unit.name))
    values = unit.properties
    if values["LoadState"] != "loaded":
        return programs.Ended(how=f"systemd cannot load it: {values['LoadState']}", code=1)
    if not (command := test_command(unit.command)):
        return None
    settings = [f"{key}={values[key]}" for key in ("User", "Group") if values[key]]
    settings += [f"WorkingDirectory=-{values['WorkingDirectory'].lstrip('!-') or '/'}"]
    settings += [f"EnvironmentFile=-{file}" for file, _ in values["EnvironmentFiles"]]
    if not unit.runs and values["RuntimeDirectory"]:  # sshd needs it, and others may share it
        settings += [f"RuntimeDirectory={folder}" for folder in values["RuntimeDirectory"]]
        settings += [f"RuntimeDirectoryMode={values['RuntimeDirectoryMode']:o}"]
        settings += ["RuntimeDirectoryPreserve=yes"]
    # A test may create log files, which must not land under a volume's empty mount point.
    settings += [f'ReadOnlyPaths="-{folder}"' for folder in moving if not unit.runs]
    options = [f"--property={setting}" for setting in (*settings, f"RuntimeMaxSec={TEST_WITHIN}")]
    options += [f"--setenv={variable}" for variable in values["Environment"]]
    run = ["systemd-run", "--quiet", "--wait", "--pipe", "--collect", *options, "--", *command]
    return await programs.run(run, TEST_WITHIN + 5)


def test_command(command: Sequence[str]) -> list[str]:
    """Return the command that tests the configuration of this one; empty if none is known. Pure."""
    program = os.path.basename(command[0])
    if program in ("apachectl", "apache2ctl"):
        return [command[0], "-t"]
    if program == "haproxy" and "-p" in command:  # the running instance keeps its pid file
        at = command.index("-p")
        command = [*command[:at], *command[at + 2 :]]
    return [*command, _TEST_OPTIONS[program]] if program in _TEST_OPTIONS else []


async def passing_checks(unit: Unit) -> list[checks.ActiveCheck]:
    """Return the unit's checks that pass now."""
    results = await asyncio.gather(*(checks.run(check, unit.setting) for check in unit.own_checks))
    return [check for check, result in zip(unit.own_checks, results, strict=True) if result.alive]


async def activate(unit: Unit, action: str, moving: Sequence[str]) -> str:
    """Reload or restart the instance, and return why it does not serve its files then.

    The result is empty if it does. `unit.own_checks` are those that must pass.
    """
    before = await _pids(unit)
    ended = await programs.run(["systemctl", action, "--", unit.name], RELOAD_WITHIN)
    if not ended.ok:
        return f"`systemctl {action} {unit.name}` has failed"
    deadline = clock.monotonic() + SERVES_WITHIN
    while True:
        await asyncio.sleep(PAUSE)
        fault = await _fault(unit, before, moving)
        if not fault or clock.monotonic() >= deadline:
            return fault and f"after its {action}, {fault}"


async def _fault(unit: Unit, earlier_pids: set[int], moving: Sequence[str]) -> str:
    async with manager() as systemd:
        if (await systemd.unit(unit.name)).active != "active":
            return f"{unit.name} does not run"
    if os.path.basename(unit.command[0]) in _RESPAWNS and await _pids(unit) <= earlier_pids:
        return f"{unit.name} has not taken the new configuration"
    if len(await passing_checks(unit)) < len(unit.own_checks):
        return f"a check of {unit.name} fails"
    return (await find_outdated(unit.name, moving)).outdated


async def _pids(unit: Unit) -> set[int]:
    return {pid for group in await family.of_daemons(unit.name) for pid in group.pids()}
