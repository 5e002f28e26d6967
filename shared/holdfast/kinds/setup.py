"""How a service is set up on this node: its configuration files, packages and images."""

import contextlib
import hashlib
from itertools import islice
from pathlib import Path
from typing import NamedTuple

import msgspec

from holdfast.kinds.container.engine import find
from holdfast.kinds.container.members import Members
from holdfast.kinds.container.models import SERVICE
from holdfast.kinds.container.section import ContainerResource
from holdfast.kinds.systemd import configuration, packages
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.kinds.vm import comparison, definition
from holdfast.kinds.vm.section import VmResource
from holdfast.kinds.vm.virsh import Domain
from holdfast.local import file_trees, image

# Recovery also runs without the extra `host`.
lazy from holdfast.kinds.systemd import family
lazy from holdfast.kinds.systemd.manager import manager

MOST_FILES, MOST_BYTES = 300, 1 << 20
Service = SystemdResource | ContainerResource | VmResource


class Setup(NamedTuple):
    """What the service's manager says of the service."""

    files: list[str]
    """The files and folders that configure the service. Some may not exist."""
    settings: dict[str, str]
    """What else the nodes should have alike, by a phrase such as `the image of db`."""
    mounts: list[str]
    packages: tuple[str, ...] = ()
    """The packages of its units and of their programs."""


async def setup_of(service: Service) -> Setup:
    """Asks systemd and the package manager, libvirt, or the engine. Raises ActionFailed."""
    if isinstance(service, VmResource):
        stored = await definition.read(Domain(service.domain), "--inactive", "--security-info")
        return Setup([], comparison.settings(stored), [])
    if isinstance(service, SystemdResource):
        return await _of_unit(service.name)
    settings, engine = {}, find(service.engine)
    containers = await Members(service).services(engine)
    for one in [] if service.image else containers:
        name = one.labels.get(SERVICE, one.called)
        settings[f"the image of {name}"] = one.image
        settings[f"the command of {name}"] = _digest(msgspec.json.encode(one.config.cmd))
    mounts = {mount.source for one in containers for mount in one.mounts or []}
    # Such a container is made anew at each start, so what exists of it says nothing.
    if service.image and (present := await engine.image(service.image)):
        settings[f"the image {service.image}"] = present.id
    files = (
        [service.compose, str(Path(service.compose).with_name(".env"))] if service.compose else []
    )
    return Setup([*files, *filter(None, [service.env_file])], settings, sorted(mounts))


async def _of_unit(name: str) -> Setup:
    async with manager() as systemd:
        needed = family.essential(await family.read(systemd, name))
        units = [await systemd.properties(one.name) for one in needed]
    fragments = [unit["FragmentPath"] for unit in units]
    # A unit of the operator's own has no package, and the package of its program stands in.
    owners = await packages.owning([*fragments, *configuration.programs(units)])
    in_etc = configuration.in_etc(units, owners, await packages.contents(owners))
    return Setup([*configuration.unit_files(units), *in_etc], {}, [], tuple(owners))


def files_of(setup: Setup) -> list[str]:
    """The regular files that exist of `setup.files`, at most MOST_FILES. May wait for a disk."""
    return [path for path, _ in islice(file_trees.files(setup.files), MOST_FILES)]


def digests(setup: Setup) -> dict[str, str]:
    """`setup.settings`, and a digest of each file by its path. May wait for a disk.

    A password in a file can be guessed from its digest: never put one into an event or a log.
    """
    found = dict(setup.settings)
    for file in files_of(setup):
        with contextlib.suppress(OSError), open(image.host_root() + file, "rb") as opened:
            found[ascii(file)[1:-1]] = _digest(opened.read(MOST_BYTES))
    return found


def _digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()[:16]
