"""Starting and stopping a unit of systemd, and keeping it from running where it must not."""

import asyncio
import contextlib
import logging
import os

from holdfast import clock
from holdfast.kinds.base import (
    ActionFailed,
    Host,
    ResourceState,
    RunAction,
    Running,
    Stopped,
    Unable,
    epoch_instance,
)
from holdfast.kinds.systemd.guard import UNITS, Guard
from holdfast.kinds.systemd.manager import Manager, Unit, booted, manager
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local import cgroup

NO_SYSTEMD = "systemd does not run this machine"
KILL_GRACE = 5.0
"""Seconds for what SIGKILL ends to be gone."""
_log = logging.getLogger("holdfast.recovery")


def make(config: SystemdResource, host: Host) -> "SystemdKind":
    """For recovery."""
    return SystemdKind(config)


async def missing(config: SystemdResource) -> str:
    """Why this node could not run it."""
    if not booted():
        return NO_SYSTEMD
    try:
        async with manager() as systemd:
            _usable(config.name, await systemd.unit(config.name))
    except Unable as error:
        return str(error)
    except ActionFailed:
        pass  # systemd cannot be asked now
    return ""


class SystemdKind:
    """systemd's own restarts (`Restart=`) go on working while it may run here."""

    def __init__(self, config: SystemdResource, guard: Guard | None = None) -> None:
        self._unit = config.name
        self._guard = guard or Guard(self._unit)
        self._cgroup = cgroup.nowhere()
        self._learning: asyncio.Task[None] | None = None

    async def start(self, action: RunAction) -> Running:
        """Start it and wait until it is up, as systemd understands that of its type."""
        if not booted():
            raise Unable(NO_SYSTEMD)
        async with manager() as systemd:
            _usable(self._unit, await systemd.unit(self._unit))
            await self._stand_guard(systemd)
            try:
                self._guard.allow()
            except OSError as error:
                raise _not_root(error) from error
            unit = await systemd.unit(self._unit)
            if not unit.up:
                await systemd.reset_failed(self._unit)
                result = await systemd.run("StartUnit", self._unit)
                unit = await systemd.unit(self._unit)
                if result != "done" or not unit.up:
                    raise ActionFailed(self._explain(result, unit))
            self._cgroup = cgroup.named(unit.cgroup)
        return Running(epoch_instance(action))

    async def stop(self, action: RunAction) -> Stopped:
        """Stop it; kill what is left when its time is over. Only `inactive` is stopped."""
        if not booted():
            return Stopped(found=False)
        self._guard.forbid()
        deadline = clock.monotonic() + action.timeout
        async with manager(watch=self._unit) as systemd:
            unit = await systemd.unit(self._unit)
            if unit.loaded == "loaded":
                await self._stand_guard(systemd)
            found, killed = not unit.down, False
            while not unit.down:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(max(0.1, deadline - clock.monotonic())):
                        await systemd.run("StopUnit", self._unit)
                unit = await systemd.unit(self._unit)
                if unit.down:
                    break
                if killed:
                    raise ActionFailed(f"{self._unit} is {unit.said()} after SIGKILL")
                if clock.monotonic() >= deadline:
                    killed, deadline = True, clock.monotonic() + KILL_GRACE
                    await systemd.kill(self._unit)
        return Stopped(found=found, killed=killed)

    def alive(self, known: ResourceState) -> bool:
        """systemd knows, and the monitor asks it."""
        return bool(known.instance)

    def hold(self, known: ResourceState) -> None:
        """What runs may go on to restart itself. One that was taken over gets its drop-in."""
        if not booted():
            return
        if known.state == "running":
            with contextlib.suppress(OSError):
                self._guard.allow()
        if known.state in ("running", "stopped"):  # else a stop follows, which sees to it
            self._learning = asyncio.create_task(self._learn(), name=f"group of {self._unit}")

    def sever(self) -> None:
        """Kill all of its processes, and let systemd start none again."""
        self._guard.forbid()
        self._cgroup.kill()

    async def running(self) -> list[str]:
        """Its invocation, unless it is down."""
        async with manager() as systemd:
            unit = await systemd.unit(self._unit)
        return [] if unit.down else [unit.invocation]

    async def unguardable(self) -> str:
        """That the drop-in could not be written."""
        return "" if os.access(UNITS, os.W_OK) else f"{UNITS} is read-only: run recovery as root"

    def release(self) -> None:
        """systemd may start it again at will."""
        self._learning = asyncio.create_task(self._release(), name=f"release {self._unit}")

    async def _release(self) -> None:
        try:
            if self._guard.remove():
                async with manager() as systemd:
                    await systemd.reload()
            self._guard.forbid()  # a mark left behind would open the next drop-in
        except (ActionFailed, OSError) as error:
            _log.error("the drop-in of %s may still keep it from starting: %s", self._unit, error)

    async def _learn(self) -> None:
        try:
            async with manager() as systemd:
                unit = await systemd.unit(self._unit)
                if unit.cgroup:
                    self._cgroup = cgroup.named(unit.cgroup)
                if unit.loaded == "loaded":
                    await self._stand_guard(systemd)
        except ActionFailed as error:
            _log.error("%s may be unguarded until its next start or stop: %s", self._unit, error)

    async def _stand_guard(self, systemd: Manager) -> None:
        """Before it is started here, and as soon as it is seen to be installed here."""
        try:
            if self._guard.install():
                await systemd.reload()
        except OSError as error:
            raise _not_root(error) from error

    def _explain(self, result: str, unit: Unit) -> str:
        if unit.active == "inactive" and result == "done":
            return (
                f"{self._unit} was started and is {unit.said()}: a unit that ends at once needs "
                "RemainAfterExit=yes to count as running"
            )
        return f"{self._unit} is {unit.said()}: see `journalctl --unit {self._unit}`"


def _not_root(error: OSError) -> Unable:
    return Unable(f"{error.filename}: {error.strerror}; run recovery as root")


def _usable(name: str, unit: Unit) -> None:
    """Raise Unable, with the cure, for a unit that systemd cannot start here."""
    match unit.loaded:
        case "not-found":
            raise Unable(f"{name} is not installed on this node")
        case "masked":
            raise Unable(f"{name} is masked on this node: `systemctl unmask {name}`")
        case "error" | "bad-setting":
            raise Unable(f"systemd cannot read {name}: see `systemctl status {name}`")
        case _:
            return
