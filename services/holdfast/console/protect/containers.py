"""Finding a container, or the containers of a Compose project, on this host."""

import asyncio
import contextlib
import dataclasses
import os
import re
import stat

import psutil

from holdfast.console.protect import processes
from holdfast.console.protect.draft import Extra, Found, Inside
from holdfast.errors import HoldfastError
from holdfast.kinds.base import ActionFailed
from holdfast.kinds.container import clients
from holdfast.kinds.container.engine import SOCKETS, Engine, find
from holdfast.kinds.container.models import PROJECT, Container
from holdfast.kinds.container.section import ContainerResource
from holdfast.local.listeners import Listener
from holdfast.local.written import SYSTEM, around, nature_of_file
from holdfast.structs import replace

FILES, FOLDER = f"{PROJECT}.config_files", f"{PROJECT}.working_dir"
UNIT = "PODMAN_SYSTEMD_UNIT"
START_TIMEOUT = 90
"""Seconds, as systemd gives a unit: how long its start takes was never seen."""


async def find_container(name: str, socket: str | None) -> Found | None:
    """None if none of that name runs. Raises HoldfastError, ActionFailed."""
    if any(ContainerResource(name=name).faults()):
        return None
    engine = find(socket)
    # People also type the twelve digits of an id that `docker ps` shows.
    one = await (engine.container if re.fullmatch("[0-9a-f]{12}", name) else engine.named)(name)
    if one is None or not one.up:
        return None
    project = one.labels.get(PROJECT)
    if project == name:
        return None
    if whole := project or one.labels.get(UNIT):
        cure = f"`holdfast protect {whole}`"
        raise HoldfastError(f"it is a part of {whole}", place=name, cure=cure)
    service = ContainerResource(name=one.called, engine=socket)
    return await _found(engine, f"the container {one.called}", one.called, service, [one])


async def find_project(name: str, socket: str | None) -> Found | None:
    """By its name, its folder or its file. None if none runs. Raises as `find_container`."""
    engine = find(socket)
    names = _projects(name, await engine.labelled(PROJECT))
    if not names:
        return None
    if len(names) > 1:
        problem = f"the projects {', '.join(names)} run from it"
        raise HoldfastError(problem, place=name, cure="name one of them")
    members = [one for one in await engine.of_project(names[0]) if not one.one_off]
    if not any(one.up for one in members):
        return None
    service = ContainerResource(compose=_file(members[0]), project=names[0], engine=socket)
    return await _found(engine, f"the Compose project {names[0]}", names[0], service, members)


def _projects(name: str, containers: list[Container]) -> list[str]:
    def meant(one: Container) -> bool:
        paths = map(os.path.realpath, (_file(one), os.path.dirname(_file(one))))
        return one.labels[PROJECT] == name or os.path.realpath(name) in paths

    return sorted({one.labels[PROJECT] for one in containers if one.up and meant(one)})


def _file(one: Container) -> str:
    """Compose 1 records the path as it was typed, and the folder in full."""
    first = one.labels.get(FILES, "compose.yaml").split(",")[0]
    if os.path.isabs(first):
        return first
    return os.path.join(one.labels.get(FOLDER, "/"), os.path.basename(first))


async def _found(
    engine: Engine, title: str, name: str, service: ContainerResource, members: list[Container]
) -> Found:
    running = [one for one in members if one.up]
    for one in running:
        if one.state.paused or one.state.restarting or one.stopping or one.unhealthy:
            cure = "repair it first: Holdfast takes over only what works"
            raise HoldfastError(f"it is {one.describe()}", place=one.called, cure=cure)
    written, read = data(members)
    stop_timeout = max(service.stop_timeout, *(one.config.stop_timeout or 0 for one in members))
    found = Found(
        title=title,
        name=name,
        service=replace(service, start_timeout=START_TIMEOUT, stop_timeout=stop_timeout),
        running=[one.run for one in running],
        listeners=sorted({listener for one in running for listener in _listeners(one)}),
        written=written,
        read=read,
        pids=[one.state.pid for one in running],
        contained=True,
        restart_takes=1.0 + len(running),
    )
    return await with_layers(found, [(engine, one) for one in running])


async def of_unit(
    unit: str, runners: list[psutil.Process], socket: str | None
) -> list[tuple[Engine, Container]]:
    """The containers that a unit is known to run; none if no engine can be asked."""
    found = []
    for engine in map(Engine, [socket] if socket else filter(os.path.exists, SOCKETS)):
        with contextlib.suppress(ActionFailed):
            found += [(engine, one) for one in await engine.labelled(f"{UNIT}={unit}")]
    for runner in runners:
        with contextlib.suppress(ActionFailed, psutil.Error):
            asked = clients.parse(runner.cmdline(), runner.cwd())
            found += await clients.containers(asked, runner.create_time())
    return [(engine, one) for engine, one in found if one.up]


def data(containers: list[Container]) -> tuple[list[str], list[str]]:
    """The paths of this host that they may write, and those that they only read. Pure."""
    mounts = [
        mount
        for one in containers
        for mount in one.mounts or []
        if mount.source.startswith("/") and not processes.below(mount.source, SYSTEM)
    ]
    written = {mount.source for mount in mounts if mount.writable}
    return sorted(written), sorted({mount.source for mount in mounts} - written)


async def with_layers(found: Found, containers: list[tuple[Engine, Container]]) -> Found:
    """The service with what its containers write outside their mounts. Raises HoldfastError."""
    extras, notes = list[Extra](), list[str]()
    for engine, one in containers:
        try:
            changed = await engine.changed_paths(one.id)
        except ActionFailed as error:
            changed = []
            notes.append(
                f"the changed files of {one.called} are not known ({error}): see `docker diff`"
            )
        extras += await asyncio.to_thread(_unmounted, one, changed)
    published = {
        (listener.port, listener.protocol): Inside(one.state.pid, port)
        for _, one in containers
        for listener, port in _published(one).items()
    }
    return dataclasses.replace(found, extras=extras, notes=notes, published=published)


def _unmounted(one: Container, changed: list[str]) -> list[Extra]:
    mounted = [mount.destination for mount in one.mounts or []]
    files = {file.inside: file.nature for file in processes.files(processes.family(one.state.pid))}
    for path in changed:
        with contextlib.suppress(OSError):
            seen = f"/proc/{one.state.pid}/root{path}"
            known = processes.below(path, [*processes.NEVER_DATA, *mounted])
            if not known and stat.S_ISREG(os.lstat(seen).st_mode):
                files[path] = nature_of_file(path, seen)
    return [
        Extra(around(path), nature, path, one.called)
        for path, nature in files.items()
        if not processes.below(path, mounted)
    ]


def _listeners(one: Container) -> list[Listener]:
    if one.host_config.network_mode == "host":
        return processes.listeners(processes.family(one.state.pid))
    return list(_published(one))


def _published(one: Container) -> dict[Listener, int]:
    """Return the container's own port for each one that it publishes on the host."""
    bindings = {} if one.host_config.network_mode == "host" else one.host_config.port_bindings
    return {
        Listener(int(bound.host_port), protocol, bound.host_ip or "0.0.0.0"): int(port)
        for inside, bounds in (bindings or {}).items()
        for port, _, protocol in [inside.partition("/")]
        for bound in bounds or []
        if bound.host_port.isdecimal() and int(bound.host_port)  # else the engine chooses one
    }
