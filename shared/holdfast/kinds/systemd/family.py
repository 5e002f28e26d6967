"""The units that a resource consists of, and their footprint.

Beside the named unit these are its parts (`PartOf=`), as the instances of Debian's
postgresql.service, and what a socket, timer or path starts.
"""

import asyncio
import contextlib
import math
import os
from collections.abc import Iterator

from holdfast.kinds.base import ActionFailed, Data, Unable
from holdfast.kinds.container import clients
from holdfast.kinds.container.data import mounts_in, mounts_of, written
from holdfast.kinds.container.engine import Engine, find
from holdfast.kinds.container.models import Container
from holdfast.kinds.systemd.manager import Manager, Unit, manager
from holdfast.local import cgroup, proctable
from holdfast.local.cgroup import Cgroup
from holdfast.workloads import logins
from holdfast.workloads.footprint import Footprint, of_cgroups

ENGINE_WITHIN = 2.0
MAX_UNITS = 256
"""Beyond this, as with a socket that has a service for each connection, the rest is left for the
next reading."""


async def read(systemd: Manager, name: str) -> list[Unit]:
    """The named unit first, then the others that are installed."""
    first = await systemd.unit(name)
    found, seen = [first], {name, first.name}
    waiting = list(first.parts) or await _only_wanted_by(systemd, first)
    while waiting and len(found) < MAX_UNITS:
        if (name := waiting.pop(0)) not in seen and not name.startswith(("holdfast@", "holdfast-")):
            seen.add(name)
            unit = await systemd.unit(name)
            if unit.loaded == "loaded" or not unit.down:
                found.append(unit)
                waiting += unit.parts
    return found


def essential(family: list[Unit]) -> list[Unit]:
    """The units that must be up: the named one, and the daemons that it only stands for. Pure."""
    first, *others = family
    if first.daemon:
        return [first]
    idle = all(os.path.basename(argv[0]) == "true" for argv in first.commands)
    wanted = [one for one in others if one.name in first.wants and one.daemon and not one.skipped]
    # A unit with work of its own may want helpers that it can do without.
    return [first, *(one for one in wanted if idle or "@" in one.name)]


def processes(family: list[Unit]) -> Footprint:
    """Their control groups, known before they start, and the login sessions that they open."""
    groups = [group for unit in family for group in _cgroups(unit)]
    return of_cgroups(groups) | Footprint(logins=frozenset(logins.tag(one.name) for one in family))


async def of_daemons(name: str) -> list[Cgroup]:
    """The control groups of a resource's daemons, also before their start. Raises ActionFailed."""
    async with manager() as systemd:
        units = await read(systemd, name)
    return [group for unit in units if unit.daemon for group in _cgroups(unit)]


def on_demand(family: list[Unit]) -> bool:
    """Whether the named service has ended in order, and its socket will start it again. Pure."""
    first, *others = family
    sockets = (one for one in others if one.name.endswith(".socket") and first.name in one.parts)
    return first.down and first.active == "inactive" and any(one.up for one in sockets)


async def containers(family: list[Unit]) -> list[tuple[Engine, Container]]:
    """The containers that their commands run, as far as an engine names them in time."""
    found = []
    with contextlib.suppress(ActionFailed, TimeoutError):
        async with asyncio.timeout(ENGINE_WITHIN):
            for unit in family:
                commands = await asyncio.to_thread(_clients, unit)
                found += await clients.containers(commands, math.inf if unit.down else unit.began)
    return found


async def data(family: list[Unit]) -> list[Data]:
    """What their containers write on this node, by their commands and by the engine.

    A `run --rm`, as of a Quadlet, leaves no container on a node where it is stopped.
    """
    found = []
    for unit in family:
        for podman, arguments in (one for argv in unit.commands for one in clients.runs(argv)):
            engine = None
            with contextlib.suppress(Unable):
                engine = find(clients.PODMAN if podman else None)
            found += await written(engine, mounts_in(arguments), podman=podman)
        commands = await asyncio.to_thread(_clients, unit)
        since = math.inf if unit.down else unit.began
        for engine, one in await clients.containers(commands, since, stopped=True):
            found += await written(engine, mounts_of([one]), podman=engine.socket == clients.PODMAN)
    return list(dict.fromkeys(found))


def _clients(unit: Unit) -> list[clients.Client]:
    """As configured, and as they run now: a script or a variable may hide them until then."""
    found = [one for argv in unit.commands for one in clients.parse(argv, unit.directory)]
    for pid in (pid for group in _cgroups(unit) for pid in group.pids()):
        stat = proctable.read(pid)
        if stat is not None and stat.name in clients.PROGRAMS:
            with contextlib.suppress(OSError):
                argv = proctable.arguments(pid)
                found += clients.parse(argv, os.readlink(f"/proc/{pid}/cwd"))
    return found


async def _only_wanted_by(systemd: Manager, target: Unit) -> list[str]:
    """A target without parts stands for the services that nothing else asks for."""
    if not target.name.endswith(".target"):
        return []
    services = [await systemd.unit(name) for name in target.wants if name.endswith(".service")]
    # systemd unloads an inactive target at once, and then no longer names it.
    return [one.name for one in services if set(one.wanted_by) <= {target.name}]


def _cgroups(unit: Unit) -> Iterator[Cgroup]:
    if unit.cgroup:
        yield cgroup.named(unit.cgroup)
    elif unit.slice:
        # a-b.slice lies in a.slice; the root slice is `-.slice`.
        words = [word for word in unit.slice.removesuffix(".slice").split("-") if word]
        above = ["-".join(words[: depth + 1]) + ".slice" for depth in range(len(words))]
        yield cgroup.of_systemd("/".join([*above, unit.name]))
