"""Leads each mount of a rehearsal's clone to the sandbox's version of its files."""

import asyncio
import os
from pathlib import Path
from typing import Any

from holdfast.kinds.base import ActionFailed, Unable
from holdfast.kinds.container import clones
from holdfast.kinds.container.clones import Original
from holdfast.kinds.container.engine import Engine
from holdfast.kinds.container.members import NO_FOLDER
from holdfast.kinds.container.options import Mount
from holdfast.kinds.rehearsing import Stage
from holdfast.local import mounts


async def mounts_for(
    originals: list[Original], engine: Engine, stage: Stage, *, podman: bool
) -> dict[str, list[dict[str, Any]]]:
    """By the container's name, the `Mounts` of its clone. Raises Unable and ActionFailed."""
    found: dict[str, list[dict[str, Any]]] = {}
    for original in originals:
        made = found[original.name] = []
        for one in original.mounts:
            options = original.mount_options(one.target)
            if one.folder:
                # Docker makes what `--volume` names and the node lacks.
                makes = bool(original.container.id) and not options and not podman
                path = await asyncio.to_thread(_outside, one.source, stage, make=makes)
                made.append(clones.bind(path, one.target, read_only=one.read_only))
            else:
                made.append(await _volume(one, options.get("VolumeOptions") or {}, engine, stage))
    return found


async def _volume(
    one: Mount, options: dict[str, Any], engine: Engine, stage: Stage
) -> dict[str, Any]:
    volume = await engine.volume(one.source)
    driver = (volume and volume.options) or {}
    if volume is not None and driver.get("type") != "tmpfs":
        bound = {"bind", "rbind"} & {*driver.get("o", "").split(",")}
        if volume.driver != "local" or (driver.get("device") and not bound):
            raise Unable(f"the volume {one.source} is no folder of this node, so it has no copy")
        folder = os.path.join(driver.get("device") or volume.mountpoint, options.get("Subpath", ""))
        path = await asyncio.to_thread(_outside, folder.rstrip("/"), stage, make=False)
        if await asyncio.to_thread(_has_files, path):
            return clones.bind(path, one.target, read_only=one.read_only)
        driver = {"type": "none", "o": "bind", "device": str(path)}
    # Only a volume is filled from the image, as an empty or missing one is at a real start.
    name = clones.prefix(stage.id) + "-".join([one.source, *Path(options.get("Subpath", "")).parts])
    await engine.create_volume(
        {"Name": name, "DriverOpts": driver, "Labels": {clones.RUN: stage.id}}
    )
    made = {"Type": "volume", "Source": name, "Target": one.target, "ReadOnly": one.read_only}
    return {**made, "VolumeOptions": {"NoCopy": True}} if options.get("NoCopy") else made


def _outside(source: str, stage: Stage, *, make: bool) -> Path:
    if source in clones.HARMLESS:
        return Path(source)
    path = stage.outside(source)
    if not stage.on_volume(source):
        if mounts.is_shared_storage(mounts.storage_of([source]).get(source, "")):
            raise Unable(f"{source} lies on a network file system, which a rehearsal leaves out")
        real = Path(source).resolve()
        lacking = real.exists() and not (path.is_dir() or path.is_file())
        if lacking or (real.is_relative_to("/run") and real.is_dir() and _has_files(real)):
            raise Unable(f"{source} lies in /run or is a socket, and a rehearsal has no copy of it")
    if not path.exists():
        if not make:
            raise ActionFailed(NO_FOLDER.format(what=source))
        path.mkdir(parents=True)
    return path


def _has_files(folder: Path) -> bool:
    with os.scandir(folder) as entries:
        return any(entries)
