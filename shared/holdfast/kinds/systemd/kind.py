"""Starting and stopping a unit of systemd, and keeping it from running where it must not."""

import asyncio
import contextlib
import logging
import os

from holdfast.kinds.base import (
    ActionFailed,
    Data,
    Host,
    ResourceState,
    RunAction,
    Running,
    Stopped,
    Unable,
    epoch_instance,
)
from holdfast.kinds.container.engine import Engine
from holdfast.kinds.container.footprint import of_containers
from holdfast.kinds.container.models import KILLED, Container
from holdfast.kinds.systemd import family, host_name
from holdfast.kinds.systemd.guard import UNITS, Guard, guardable
from holdfast.kinds.systemd.manager import Manager, Unit, booted, manager
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local import action_time, cgroup
from holdfast.workloads.footprint import Footprint

NO_SYSTEMD = "systemd does not run this machine"
NO_CGROUP2 = (
    "cgroup v2 is not mounted, so the unit's processes could not be ended with the lease: boot "
    "this node with systemd.unified_cgroup_hierarchy=1"
)
KILL_GRACE = 5.0
"""Seconds for what SIGKILL ends to be gone."""
_log = logging.getLogger("holdfast.recovery")


def make(config: SystemdResource, host: Host) -> SystemdKind:
    """For recovery."""
    return SystemdKind(config)


async def missing(config: SystemdResource) -> str:
    """Why this node could not run it."""
    if not booted():
        return NO_SYSTEMD
    try:
        if config.managed and cgroup.top() is None:
            return NO_CGROUP2
        async with manager() as systemd:
            for name in (config.name, *(config.triggers or ())):
                _usable(name, await systemd.unit(name))
        if config.host_name:
            return await asyncio.to_thread(host_name.missing, config.host_name)
    except Unable as error:
        return str(error)
    except (ActionFailed, OSError) as error:  # anything else may pass in a moment
        if isinstance(error.__cause__, ConnectionRefusedError):
            return f"{error}: `systemctl restart dbus`"
    return ""


async def stray(config: SystemdResource) -> list[str]:
    """The command that stops those of its units that run. A new one of them gets its drop-in."""
    if not booted():
        return []
    async with manager() as systemd:
        units = await family.read(systemd, config.name)
    if not all(Guard(name).installed for name in guardable(config.name, units)):
        # A drop-in without the reload that follows it would block nothing.
        await asyncio.shield(SystemdKind(config).learn())
    # A start that the drop-in is about to skip has a job, but is never active.
    names = [unit.name for unit in units if unit.active not in ("inactive", "failed")]
    return ["systemctl", "stop", *names] if names else []


async def data(config: SystemdResource) -> list[Data]:
    """What the containers behind the unit write on this node."""
    if not booted():
        return []
    async with manager() as systemd:
        units = await family.read(systemd, config.name)
    return await family.data(units)


class SystemdKind:
    """systemd's own restarts (`Restart=`) go on working while it may run here."""

    def __init__(self, config: SystemdResource) -> None:
        self._unit, self._stop_timeout = config.name, config.given_stop_timeout
        self._triggers, self._host_name = config.triggers or [], config.host_name or ""
        self._guards = {self._unit: Guard(self._unit)}
        """Replaced, never changed: the dead man's switch reads it."""
        self._allowed = self._reload_due = False
        self._guarding = asyncio.Lock()
        self._learning: asyncio.Task[None] | None = None

    async def start(self, action: RunAction) -> Running:
        """Start it and wait until it is up, as systemd understands that of its type."""
        if not booted():
            raise Unable(NO_SYSTEMD)
        if cgroup.top() is None:
            raise Unable(NO_CGROUP2)
        # The loader only warns of a library that it lacks, and the service would start empty.
        if self._host_name and (why := await asyncio.to_thread(host_name.missing, self._host_name)):
            raise Unable(why)
        async with manager() as systemd:
            _usable(self._unit, await systemd.unit(self._unit))
            self._allowed = True
            needed = family.essential(await self._guarded_family(systemd))
            if not all(unit.up for unit in needed):
                for unit in needed:
                    await systemd.reset_failed(unit.name)
                result = await systemd.start(self._unit)
                await self._until_up(systemd, result)
        return Running(epoch_instance(action), ended=self._ended)

    async def _ended(self) -> str:
        """Return why a unit is down, if systemd will not start it again. Else return ""."""
        with contextlib.suppress(ActionFailed):
            async with manager() as systemd:
                units = await family.read(systemd, self._unit)
            if not family.on_demand(units):
                down = (unit for unit in family.essential(units) if unit.down)
                return next((_explain("failed", unit) for unit in down), "")
        return ""

    async def stop(self, action: RunAction) -> Stopped:
        """Stop all of its units; kill what is left when their time is over."""
        if not booted():
            return Stopped(found=False)
        self._forbid()
        began = action_time.now()
        async with manager() as systemd:
            units = await self._guarded_family(systemd)
            self._forbid()  # also those that were not known until now
            within = min(max(one.stop_within for one in units) or action.timeout, action.timeout)
            containers = await family.containers(units)
            running = [unit.name for unit in units if not unit.down]
            killed = await self._stop_units(systemd, running, began + action.timeout)
        killed |= await _stop_containers(containers, began + within)
        return Stopped(found=bool(running or containers), killed=killed, within=within)

    async def footprint(self, known: ResourceState) -> Footprint:
        """Its units' processes and containers. A unit that has joined them gets its drop-in."""
        if not booted():
            return Footprint()
        async with manager() as systemd:
            units = await family.read(systemd, self._unit)
        joined = guardable(self._unit, units) - self._guards.keys()
        if joined and self._allowed and not self._guarding.locked():
            self._learn_later()
        return family.processes(units) | of_containers(
            container for _, container in await family.containers(units)
        )

    def alive(self, known: ResourceState) -> bool:
        """systemd knows, and the monitor asks it."""
        return bool(known.instance)

    def hold(self, known: ResourceState) -> None:
        """What runs may go on to restart itself. One that was taken over gets its drop-in."""
        if not booted():
            return
        self._allowed = known.state == "running" and not known.earlier
        if self._allowed:
            with contextlib.suppress(OSError):
                self._guards[self._unit].allow()
        if known.state in ("running", "stopped"):  # else a stop follows, which sees to it
            self._learn_later()

    def sever(self) -> None:
        """Let systemd start none of its units again; their processes die as its footprint."""
        self._forbid()

    async def running(self) -> list[str]:
        """Its invocation, unless it is down."""
        async with manager() as systemd:
            unit = await systemd.unit(self._unit)
        return [] if unit.down else [unit.invocation]

    async def unguardable(self) -> str:
        """That the drop-in could not be written, or its processes not be found."""
        if cgroup.top() is None:
            return NO_CGROUP2
        return "" if os.access(UNITS, os.W_OK) else f"{UNITS} is read-only: run recovery as root"

    def release(self) -> None:
        """systemd may start it again at will."""
        self._learning = asyncio.create_task(self._release(), name=f"release {self._unit}")

    def _forbid(self) -> None:
        self._allowed = False
        for guard in self._guards.values():
            guard.forbid()

    async def _release(self) -> None:
        if not booted():
            return
        try:
            async with manager() as systemd:
                names = guardable(self._unit, await family.read(systemd, self._unit))
                self._guards = {name: Guard(name) for name in names}
                removed = [guard.remove() for guard in self._guards.values()]
                if any(removed):
                    await systemd.reload()
            self._forbid()  # a mark left behind would open the next drop-in
        except (ActionFailed, OSError) as error:
            _log.error("the drop-in of %s may still keep it from starting: %s", self._unit, error)

    def _learn_later(self) -> None:
        self._learning = asyncio.create_task(self.learn(), name=f"group of {self._unit}")

    async def learn(self) -> None:
        """Give each of its units the drop-in. A failure is only logged."""
        try:
            async with manager() as systemd:
                await self._guarded_family(systemd)
        except ActionFailed as error:
            _log.error("%s may be unguarded until its next start or stop: %s", self._unit, error)

    async def _guarded_family(self, systemd: Manager) -> list[Unit]:
        """Return the resource's units, each with its drop-in, and marked while it may run.

        A unit that is not installed gets the drop-in too, so that its package does not start it.
        """
        async with self._guarding:
            units = await family.read(systemd, self._unit)
            if units[0].loaded != "loaded" and not os.access(UNITS, os.W_OK):
                return units
            names = guardable(self._unit, units).union(self._triggers)
            self._guards = {name: Guard(name) for name in names}
            confined = {self._unit if u is units[0] else u.name for u in units if u.confined}
            try:
                for name, guard in self._guards.items():
                    if self._allowed:
                        guard.allow()
                    self._reload_due |= guard.install(confined=name in confined)
                    self._reload_due |= guard.limit_stop(self._unit, self._stop_timeout)
                    self._reload_due |= guard.join(self._unit, self._triggers)
                    if self._host_name or name == self._unit:
                        self._reload_due |= guard.name_host(self._host_name)
                for guard in self._guards.values() if self._reload_due else ():
                    await asyncio.to_thread(guard.sync)
            except OSError as error:
                raise _not_root(error) from error
            if not self._reload_due:
                return units
            await systemd.reload()
            self._reload_due = False  # only now: the caller may be cancelled meanwhile
            return await family.read(systemd, self._unit)

    async def _stop_units(self, systemd: Manager, running: list[str], deadline: float) -> bool:
        """Until all are down; whether Holdfast or systemd had to kill. Raises ActionFailed."""
        names, killed = running, False
        while names:
            with contextlib.suppress(TimeoutError):
                async with action_time.timeout(max(0.1, deadline - action_time.now())):
                    await systemd.stop_all(names)
            units = await family.read(systemd, self._unit)
            left = [unit for unit in units if not unit.down]
            if not left:
                timed_out = (one for one in units if one.result == "timeout" and one.kills)
                return killed or any(one.name in running for one in timed_out)
            names = [unit.name for unit in left]
            if killed:
                raise ActionFailed(f"{left[0].name} is {left[0].describe()} after SIGKILL")
            if action_time.now() >= deadline:
                killed, deadline = True, action_time.now() + KILL_GRACE
                for name in names:
                    await systemd.kill(name)
        return False

    async def _until_up(self, systemd: Manager, result: str) -> None:
        """After the start's job, which need not wait for those of the units that it wants."""
        while True:
            needed = family.essential(await family.read(systemd, self._unit))
            lacking = [unit for unit in needed if not unit.up]
            if result == "done" and not lacking:
                return
            if failed := [one for one in lacking if not one.job] or (result != "done" and needed):
                raise ActionFailed(_explain(result, failed[0]))
            await systemd.changed()


async def _stop_containers(containers: list[tuple[Engine, Container]], deadline: float) -> bool:
    """By their engine, which would restart a container that is only killed. Whether one was."""

    async def stop(engine: Engine, container: Container) -> bool:
        with contextlib.suppress(ActionFailed):  # the kernel has the last word
            await engine.stop(container.id, deadline - action_time.now())
            ended = await engine.container(container.id)
            return ended is not None and ended.state.exit_code == KILLED
        return False

    return any(await asyncio.gather(*(stop(*one) for one in containers)))


def _explain(result: str, unit: Unit) -> str:
    if unit.active == "inactive" and result == "done":
        return (
            f"{unit.name} was started and is {unit.describe()}: a unit that ends at once needs "
            "RemainAfterExit=yes to count as running"
        )
    return f"{unit.name} is {unit.describe()}: see `journalctl --unit {unit.name}`"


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
