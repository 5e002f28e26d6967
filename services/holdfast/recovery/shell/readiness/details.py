"""Describes how a proposed service is set up on this node, so that the nodes can be compared.

The node chooses which files it reads, and reports only their digests.
"""

import contextlib
import grp
import hashlib
import os
import pwd
import re
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from pathlib import Path
from typing import NamedTuple

import msgspec

from holdfast.kinds.container.engine import find
from holdfast.kinds.container.members import Members
from holdfast.kinds.container.models import SERVICE
from holdfast.kinds.container.section import ContainerResource
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local import disk_reserve, image
from holdfast.wire.surveys import Details, Proposal

MOST_FILES, MOST_BYTES = 300, 1 << 20
_NAMING = ("ExecStart", "EnvironmentFiles", "RequiresMountsFor", "Asserts", "Conditions")
"""The properties of a unit that may name its files in /etc."""


class Setup(NamedTuple):
    """What the service's manager says of it."""

    files: list[str]
    settings: dict[str, str]
    mounts: list[str]


async def setup_of(service: SystemdResource | ContainerResource) -> Setup:
    """Raises ActionFailed."""
    if isinstance(service, SystemdResource):
        return await _of_unit(service.name)
    settings, mounts = {}, set[str]()
    for one in await Members(service).services(find(service.engine)):
        name = one.labels.get(SERVICE, one.called)
        settings[f"the image of {name}"] = one.image
        settings[f"the command of {name}"] = _digest(msgspec.json.encode(one.config.cmd))
        mounts |= {mount.source for mount in one.mounts or []}
    files = (
        [service.compose, str(Path(service.compose).with_name(".env"))] if service.compose else []
    )
    return Setup(files, settings, sorted(mounts))


async def _of_unit(name: str) -> Setup:
    # Recovery also runs without the extra `host`.
    from holdfast.kinds.systemd.manager import manager

    async with manager() as systemd:
        unit = await systemd.properties(name)
    files = [unit["FragmentPath"], *(p for p in unit["DropInPaths"] if "/50-holdfast" not in p)]
    files += re.findall(r"/etc/[\w@.+/-]+", repr([unit.get(key) for key in _NAMING]))
    stem, instance, _ = name.removesuffix(".service").partition("@")
    for word in [] if instance else filter(None, [stem, unit.get("User")]):
        files += [f"/etc/{word}", f"/etc/{word}.conf", f"/etc/default/{word}"]
    return Setup(list(filter(None, files)), {}, [])


def read(proposal: Proposal, setup: Setup) -> Details:
    """May wait for a disk."""
    root = image.host_root()
    settings = dict(setup.settings)
    for file in islice(_files(root, setup.files), MOST_FILES):
        with contextlib.suppress(OSError), open(root + file, "rb") as opened:
            settings[ascii(file)[1:-1]] = _digest(opened.read(MOST_BYTES))
    accounts = {f"user {one}": _name(pwd.getpwuid, one) for one in proposal.users}
    accounts |= {f"group {one}": _name(grp.getgrgid, one) for one in proposal.groups}
    copy = Path(root + proposal.copy)
    disk = next(filter(os.path.isdir, copy.parents)) if proposal.copy else None
    return Details(
        settings=settings,
        accounts=accounts,
        mounts=setup.mounts,
        filled=[path for path in proposal.paths if _filled(root + path)],
        free=disk_reserve.room(disk) if disk else 0,
        has_copy=bool(disk) and os.path.lexists(copy),
        has_folder=bool(disk) and os.path.isdir(copy.parent),
    )


def _files(root: str, paths: Iterable[str]) -> Iterator[str]:
    for path in sorted(set(paths)):
        if os.path.isfile(root + path):
            yield path
        for folder, inner, names in os.walk(root + path):
            inner.sort()
            found = (os.path.join(folder, name) for name in sorted(names))
            yield from (one.removeprefix(root) for one in found if os.path.isfile(one))


def _filled(folder: str) -> bool:
    with contextlib.suppress(OSError), os.scandir(folder) as entries:
        return any(True for _ in entries)
    return False


def _name(look_up: Callable[[int], pwd.struct_passwd | grp.struct_group], number: int) -> str:
    try:
        return str(look_up(number)[0])
    except (KeyError, OverflowError):
        return ""


def _digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()[:16]
