"""The images into which `holdfast unprotect` copies the disks that a guest has on volumes."""

import asyncio
import os
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from xml.etree.ElementTree import Element

from holdfast.config.volumes import ReplicatedVolume, size_in_bytes
from holdfast.console.protect.guest.disks import Destination, disks_of
from holdfast.console.protect.guest.switching import Switch, about
from holdfast.kinds.vm import definition
from holdfast.local import disk_reserve
from holdfast.parsing.sizes import spelled

IMAGES = Path("/var/lib/libvirt/images")


@dataclass(frozen=True, kw_only=True)
class Images:
    """What this host says of the guest."""

    wanted: Mapping[str, Destination]
    """By disk that is on a volume of the group."""
    off: bool
    problems: list[str]


async def inspect(
    switch: Switch, volumes: Mapping[str, ReplicatedVolume], folder: Path, *, whole: bool
) -> Images:
    """`volumes`: those for its disks. `whole`: no disk has left them yet. Raises HoldfastError."""
    with about(switch.domain.name):
        described, marks = await definition.read(switch.domain), switch.marks()
        served = volumes_of(described, volumes)
        wanted = {key: Destination(path=f"{folder / one}.qcow2") for key, one in served.items()}
        begun = {target for target, mark in marks.items() if mark.destination == wanted.get(target)}
        new = [one.path for target, one in wanted.items() if target not in begun]
        size = sum(size_in_bytes(volumes[served[one]].size) for one in wanted.keys() - begun)
        problems = [
            *await switch.questions(),
            *unmatched(described, volumes, whole=whole),
            *await asyncio.to_thread(lambda: list(_no_room(folder, new, size))),
        ]
        return Images(wanted=wanted, off=(await switch.domain.state()).off, problems=problems)


def volumes_of(described: Element, volumes: Mapping[str, ReplicatedVolume]) -> dict[str, str]:
    """By disk at a socket, which of the volumes it is. Pure."""
    return {
        target: name
        for target, disk in disks_of(described).items()
        for name, volume in volumes.items()
        if disk.type == "socket" and not disk.backing and not disk.encrypted
        if disk.export == name or disk.path in (one.socket for one in volume.members.values())
    }


def unmatched(
    described: Element, volumes: Mapping[str, ReplicatedVolume], *, whole: bool
) -> Iterator[str]:
    """Why the guest might lose a disk with the volumes, as in a group written by hand. Pure."""
    served, cure = (
        volumes_of(described, volumes),
        "`holdfast manual uninstall` has the steps by hand",
    )
    for disk in described.iterfind("devices/disk") if volumes else ():
        target = next(one.get("dev") for one in disk.iterfind("target"))
        layers = [*disk.iterfind("source"), *disk.iterfind("backingStore//source")]
        if target not in served and any(one.get("protocol") == "nbd" for one in layers):
            yield f"{target} may be on a volume of the group, but cannot be copied: {cure}"
    for name in sorted(volumes.keys() - served.values()) if whole else ():
        yield f"no disk that can be copied is found for the volume {name}: {cure}"


def _no_room(folder: Path, files: list[str], size: int) -> Iterator[str]:
    cure = "or give --image-folder"
    if files and not folder.is_dir():
        yield f"{folder} does not exist: make it, {cure}"
    elif files and (free := disk_reserve.room(folder)) < size:
        needs = f"the images need up to {spelled(size)}"
        yield f"{needs}, and {folder} has {spelled(free)} beyond its reserve: make room, {cure}"
    yield from (f"{path} exists: move it away, {cure}" for path in filter(os.path.lexists, files))
