"""This node's part in the comparison of a group's nodes: its settings, and what was accepted."""

import asyncio
import contextlib
import logging
from collections.abc import Sequence
from pathlib import Path

import msgspec

from holdfast.kinds import registry
from holdfast.kinds.setup import Service, Setup, setup_of
from holdfast.kinds.systemd import configuration, packages
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local.compared import is_compared
from holdfast.local.files import replace_durably
from holdfast.local.mounts import within
from holdfast.recovery import behaviour
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.shell.readiness import reader
from holdfast.recovery.shell.readiness.reading import Files, Observe, ReadFiles
from holdfast.wire import Acknowledged
from holdfast.wire.behaviour import Behaviour
from holdfast.wire.comparisons import (
    LINK,
    MOST_ACCEPTED,
    PACKAGE,
    READ,
    RIGHTS,
    SETTINGS_BYTES,
    Accepted,
    Compared,
    Described,
    Setting,
    Settings,
)

WITHIN, OBSERVE_WITHIN = 14.0, 24.0
"""Seconds; the leader waits a little longer."""
_READ, _NONE = "", Files({}, {}, complete=True)
_log = logging.getLogger("holdfast.recovery")


def comparable(plan: GroupPlan) -> dict[str, Service]:
    """Return the resources, and the followed unit, whose setup is compared between the nodes."""
    if plan.moving is None:
        return {}
    unit = plan.follows and plan.follows.unit
    followed: dict[str, Service] = {"follows": SystemdResource(unit=unit)} if unit else {}
    return followed | {
        name: config
        for name in plan.startable
        if isinstance(config := plan.resources[name], Service)
    }


async def describe(
    plan: GroupPlan, state: Path, read: Sequence[str] = (), hosts: Sequence[str] = ()
) -> Described:
    """Without resources if they cannot be read in time. `state` is recovery's folder.

    `read`: further configuration, which the group was seen to read. `hosts`: the names and
    addresses of the nodes.
    """
    accepted = []
    try:
        async with asyncio.timeout(WITHIN):
            accepted = await asyncio.to_thread(_load, _file(state, plan.group))
            resources = fitting(await _settings(plan, read, hosts))
            return Described(resources=resources, accepted=accepted)
    except Exception as error:  # a question must not end the service that holds the lease
        _log.warning("group %s: its setup is not known: %r", plan.group, error)
        return Described(accepted=accepted)


async def observe(plan: GroupPlan, without: Sequence[str]) -> Described:
    """What the group's running units do, as far as that is known in time and fits a message.

    `without`: the group's `rehearse_without`. Its resources get no requests.
    """
    own = {name: one for name, one in comparable(plan).items() if name in plan.resources}
    units = {name: one for name, one in own.items() if behaviour.is_service(one)}
    unasked = [name.partition("/")[0] for name in without]
    group = behaviour.surroundings(plan.resources.values(), plan.moving or ())
    try:
        async with asyncio.timeout(OBSERVE_WITHIN):
            task = Observe(moving=(), own=(), units=units, group=group, unasked=unasked)
            found = await reader.run(task, dict[str, Behaviour])
    except Exception as error:  # a question must not end the service that holds the lease
        _log.warning("group %s: what it does is not known: %r", plan.group, error)
        return Described()
    while len(msgspec.json.encode(found)) > SETTINGS_BYTES:
        found.popitem()
    return Described(behaviour=found)


async def keep(state: Path, result: Compared) -> Acknowledged:
    """Store the differences that are newly accepted."""
    file = _file(state, result.group)
    try:
        await asyncio.to_thread(_add, file, result.accepted)
    except OSError as error:
        _log.warning("%s cannot be written: %s", file, error.strerror)
        return Acknowledged(ok=False)
    return Acknowledged(ok=True)


def fitting(resources: dict[str, Settings]) -> dict[str, Settings]:
    """The settings that fit into one message. The smallest resources take their share first."""
    found, room = dict[str, Settings](), SETTINGS_BYTES
    for name, settings in sorted(resources.items(), key=lambda one: len(one[1].named)):
        share, complete = room // (len(resources) - len(found)), settings.complete
        named, further = dict[str, Setting](), dict[str, Setting]()
        for given, kept in ((settings.named, named), (settings.further or {}, further)):
            for item in given.items():
                if (size := len(msgspec.json.encode(item))) <= share:
                    kept[item[0]] = item[1]
                    share, room = share - size, room - size
            complete = complete and len(kept) == len(given)
        found[name] = Settings(named, complete, further=further)
    return found


async def _settings(
    plan: GroupPlan, seen: Sequence[str], hosts: Sequence[str]
) -> dict[str, Settings]:
    services = comparable(plan)
    found = await asyncio.gather(*map(_setup, services.values()))
    setups = {name: one for name, one in zip(services, found, strict=True) if one is not None}
    # A guest uses no file or link of the node that its definition does not name.
    paths = {name: one.files for name, (one, _) in setups.items() if not services[name].is_guest}
    known = [path for files in paths.values() for path in files]
    # A folder around known files may also hold those of other instances. The leader's word alone
    # must not reveal the digest of any file.
    more = [
        one
        for one in seen
        if is_compared(one) and not any(within(one, p) or within(p, one) for p in known)
    ]
    paths |= {_READ: more} if more and paths else {}
    task = ReadFiles(moving=plan.moving or (), own=reader.own_paths(plan), hosts=hosts, paths=paths)
    read, resources = await reader.run(task, dict[str, Files]) if paths else {}, {}
    for name, (setup, versions) in setups.items():
        files = read.get(name, _NONE)
        named = {LINK + link: Setting(target) for link, target in files.links.items()}
        named |= {what: Setting(value) for what, value in setup.settings.items()}
        named |= {PACKAGE + package: Setting(version) for package, version in versions.items()}
        named |= files.digests
        extra = read[_READ] if _READ in read and name == next(iter(services)) else _NONE
        named |= {READ + path: found for path, found in extra.digests.items() if path not in named}
        keys, folders = files.keys | extra.keys, files.folders | extra.folders
        further = {READ + path: found for path, found in keys.items() if path not in named}
        further |= {RIGHTS + path: found for path, found in folders.items()}
        resources[name] = Settings(named, files.complete and extra.complete, further=further)
    return resources


async def _setup(service: Service) -> tuple[Setup, dict[str, str]] | None:
    """With the versions of its packages. None if it is not installed, which `ability` reports."""
    if await registry.missing(service):
        return None
    setup = await setup_of(service)
    if not isinstance(service, SystemdResource):
        return setup, {}
    return setup, await packages.versions(configuration.related(service.name, setup.packages))


def _file(state: Path, group: str) -> Path:
    return state / "groups" / f"{group}.accepted"


def _add(file: Path, accepted: list[str]) -> None:
    """The leader may not have heard of all that this node keeps."""
    if not set(accepted) <= set(kept := _load(file)):
        both = list(dict.fromkeys([*accepted, *kept]))[:MOST_ACCEPTED]
        replace_durably(file, msgspec.json.encode(both))


def _load(file: Path) -> list[str]:
    with contextlib.suppress(FileNotFoundError, msgspec.DecodeError):
        accepted: list[str] = msgspec.json.decode(file.read_bytes(), type=Accepted)
        return accepted
    return []
