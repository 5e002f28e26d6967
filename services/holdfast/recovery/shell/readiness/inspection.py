"""Inspects a group for likely obstacles to a start, and for the installed versions.

An obstacle never keeps a node from running the group. Only `ability` does, which reports what is
certain.
"""

import asyncio
import shutil

from holdfast import checks
from holdfast.checks import names
from holdfast.codes import Code, Coded
from holdfast.config.model import Resource, TcpCheck, VolumeResource
from holdfast.kinds import registry
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.adoptable import unmanaged
from holdfast.kinds.base import Trial
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.local import programs
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.shell.readiness.ability import uncheckable

WITHIN = 4.0
"""Seconds, for each of the two questions."""
CONNECT_WITHIN = 1.0
_HERE = ("127.", "localhost", "::1")
_ANY = "127.80.0.1"
"""Only a program that listens on every address answers here."""
_PACKAGES = """for file; do
    case $file in /usr/*) also=${file#/usr} ;; *) also=/usr$file ;; esac
    if command -v dpkg-query >/dev/null; then
        package=$(dpkg-query -S "$file" "$also" 2>/dev/null | head -n 1)
        [ -n "$package" ] && dpkg-query -W -f '${binary:Package} ${Version}|' "${package%%: *}"
    elif command -v rpm >/dev/null; then
        rpm -qf --qf '%{NAME} %{VERSION}-%{RELEASE}|' "$file" 2>/dev/null
    fi
done
:"""


async def obstacles(plan: GroupPlan, *, idle: bool) -> list[str]:
    """What is likely to be in the way of a start here. `idle`: the group runs on no node."""
    found = await asyncio.gather(*(_obstacle(plan, name, idle) for name in plan.startable))
    return [_name(name, why) for name, why in zip(plan.startable, found, strict=True) if why]


def _name(resource: str, obstacle: str) -> str:
    text = f"{resource}: {obstacle}"
    return Coded(text, obstacle.code) if isinstance(obstacle, Coded) else text


def too_slow(seconds: float) -> str:
    """No answer is not a yes."""
    text = f"could not be checked within {seconds:g} s: the node is busy, or something hangs"
    return Coded(text, Code.UNCHECKED)


async def _obstacle(plan: GroupPlan, name: str, idle: bool) -> str:
    config = plan.resources[name]
    before = [plan.resources[one] for one in plan.startable[: plan.startable.index(name)]]
    alone = all(isinstance(one, AddressResource) for one in before)
    trial = Trial(plan.node, idle, alone, _brought(plan, before))
    try:
        async with asyncio.timeout(WITHIN):
            if found := await uncheckable(plan, name):
                return found
            if unmanaged(config) or (plan.shares_machine and not idle):
                return ""  # what is found would be the resource itself
            return await registry.obstacle(config, trial) or await _taken_port(plan, config)
    except TimeoutError:
        return too_slow(WITHIN)
    except Exception as error:  # a question must not end the service that holds the lease
        return Coded(f"could not be checked: {error!r}", Code.UNCHECKED)


def _brought(plan: GroupPlan, before: list[Resource]) -> tuple[str, ...]:
    known = AddressResource | FilesystemResource | VolumeResource
    if plan.moving is None or not all(isinstance(one, known) or one.is_guest for one in before):
        return ("/",)
    devices = any(isinstance(one, VolumeResource) and one.volume in plan.disks for one in before)
    return (*plan.moving, "/dev") if devices else plan.moving


async def _taken_port(plan: GroupPlan, config: Resource) -> str:
    moving = {one.ending() for one in plan.resources.values() if isinstance(one, AddressResource)}
    for host, port in [*config.listens(), *filter(None, map(names.endpoint, config.checks))]:
        local = host.startswith(_HERE)
        if local or host in (*moving, "", "0.0.0.0", "::"):
            check = TcpCheck(host=host if local else _ANY, port=port, deadline=CONNECT_WITHIN)
            if (await checks.run(check)).ok:
                where = f"{host}:{port}" if local else f"port {port}"
                return f"something else answers at {where}: `ss -lntp 'sport = :{port}'` shows what"
    return ""


async def versions(plan: GroupPlan) -> dict[str, str]:
    """The installed package that each resource is of, where a package manager knows it."""
    found = await asyncio.gather(*map(package_of, plan.resources.values()))
    return {name: package for name, package in zip(plan.names, found, strict=True) if package}


async def package_of(config: Resource) -> str:
    """Name and version; "" if no package manager knows it."""
    files = [path for file in config.files() if (path := shutil.which(file) or file)[0] == "/"]
    if not files:
        return ""
    ask = ["/bin/sh", "-c", _PACKAGES, "packages", *files]
    ended = await programs.run(ask, WITHIN)
    return "" if ended.code is None else ended.last_line.rstrip("|").replace("|", ", ")
