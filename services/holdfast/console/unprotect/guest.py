"""The images into which `holdfast unprotect` copies the disks that a guest has on volumes."""

import asyncio
import os
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from holdfast.config.volumes import ReplicatedVolume, size_in_bytes
from holdfast.console.protect.guest.disks import Destination, Disk
from holdfast.console.protect.guest.switching import Switch, about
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


async def inspect(switch: Switch, volumes: Mapping[str, ReplicatedVolume], folder: Path) -> Images:
    """Changes nothing. Raises HoldfastError."""
    with about(switch.domain.name):
        disks, marks = await switch.disks(), switch.marks()
        wanted = destinations(disks, volumes, folder)
        begun = {target for target, mark in marks.items() if mark.destination == wanted.get(target)}
        new = [one.path for target, one in wanted.items() if target not in begun]
        size = sum(size_in_bytes(volumes[disks[one].export].size) for one in wanted.keys() - begun)
        problems = await asyncio.to_thread(lambda: list(_no_room(folder, new, size)))
        off = (await switch.domain.state()).off
        return Images(wanted=wanted, off=off, problems=[*await switch.questions(), *problems])


def destinations(
    disks: Mapping[str, Disk], volumes: Mapping[str, ReplicatedVolume], folder: Path
) -> dict[str, Destination]:
    """An image for each disk that is on one of the volumes. Pure."""
    return {
        target: Destination(path=str(folder / f"{disk.export}.qcow2"))
        for target, disk in disks.items()
        if disk.export in volumes
    }


def _no_room(folder: Path, files: list[str], size: int) -> Iterator[str]:
    cure = "or give --image-folder"
    if files and not folder.is_dir():
        yield f"{folder} does not exist: make it, {cure}"
    elif files and (free := disk_reserve.room(folder)) < size:
        needs = f"the images need up to {spelled(size)}"
        yield f"{needs}, and {folder} has {spelled(free)} beyond its reserve: make room, {cure}"
    yield from (f"{path} exists: move it away, {cure}" for path in filter(os.path.lexists, files))
