"""A file system, for recovery; and whether this node could mount it."""

import asyncio
import os
from pathlib import Path

from holdfast.checks import command
from holdfast.kinds.base import Kind, Trial
from holdfast.kinds.command import kind as by_commands
from holdfast.kinds.filesystem.fstab import at_boot
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.filesystem.task import ALONE, FIRST
from holdfast.kinds.section import CommandCheck
from holdfast.kinds.site import Site
from holdfast.kinds.volume.attaching import device, file
from holdfast.local.environment import of_resource

KERNEL = Path("/proc/filesystems")
MODULES = Path("/lib/modules")
FSTAB = Path("/etc/fstab")
HELPERS = ("/sbin", "/usr/sbin")


def make(config: FilesystemResource, site: Site) -> Kind:
    """For recovery."""
    return by_commands.make(config.commands(site.volumes.get(config.volume or "", "")), site)


async def missing(config: FilesystemResource) -> str:
    """Why this node could not have it mounted."""
    if os.geteuid() != 0:
        return "only root may mount: run recovery as root"
    if why := await asyncio.to_thread(at_boot, config, _text(FSTAB)):
        return why
    if config.type and not await asyncio.to_thread(supported, config.type):
        return f"the kernel of this node has no file system `{config.type}`"
    if config.volume and not await asyncio.to_thread(lambda: device.possible() or file.possible()):
        return (
            "it cannot attach a volume as a device: install nbd-client for a kernel with nbd, "
            "else nbdfuse and fusermount3 (Debian: libnbd-bin, fuse3)"
        )
    return ""


async def obstacle(config: FilesystemResource, trial: Trial) -> str:
    """Of its device and its mount point. A process looks, because either may hang."""
    commands = config.commands()
    known = [word for word, holds in ((FIRST, trial.idle), (ALONE, trial.alone)) if holds]
    # The mount point keeps a run that hangs from being taken for another file system's.
    look = CommandCheck(
        command=[*commands.probe[:-1], "try", config.mountpoint, *known], deadline=60
    )
    looked = await command.run(look, of_resource("", "", 0, trial.node) | commands.environment)
    return "" if looked.ok else looked.reason.split(": ", 1)[-1]


def supported(type: str) -> bool:
    """Whether the kernel has it, could load it, or has a program for it; True if nobody knows."""
    helped = any(Path(folder, f"mount.{type}").exists() for folder in HELPERS)
    if type == "bind" or helped or type in _text(KERNEL).split():
        return True
    aliases = MODULES / os.uname().release / "modules.alias"
    return not aliases.exists() or f"alias fs-{type} " in _text(aliases)


def _text(path: Path) -> str:
    try:
        return path.read_text("utf-8", "replace")
    except OSError:
        return ""
