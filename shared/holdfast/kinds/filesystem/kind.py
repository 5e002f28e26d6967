"""The `filesystem` kind for recovery, and the preflight of a mount: programs, fstab, a trial."""

import asyncio
import os
import re
from dataclasses import dataclass
from pathlib import Path

from holdfast.kinds.base import Kind, Trial
from holdfast.kinds.command import kind
from holdfast.kinds.filesystem import needs
from holdfast.kinds.filesystem.disk import LINKS
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.filesystem.task import ALONE, FIRST, path_of
from holdfast.kinds.site import Site
from holdfast.local import block_device, image, mounts
from holdfast.local.environment import of_resource
from holdfast.local.programs import run

_IGNORE_NOAUTO = (
    "x-systemd.automount",
    "comment=systemd.automount",
    "x-systemd.wanted-by=",
    "x-systemd.required-by=",
)
KERNEL = Path("/proc/filesystems")
MODULES = Path("/lib/modules")
FSTAB = Path("/etc/fstab")
HELPERS = ("/sbin", "/usr/sbin")


@dataclass(frozen=True, slots=True)
class FstabEntry:
    """One line of fstab."""

    source: str
    point: str
    options: tuple[str, ...]

    def cure(self) -> str:
        """What would keep the host from mounting it unasked; "" if it does not."""
        if found := next((one for one in self.options if one.startswith(_IGNORE_NOAUTO)), ""):
            return f"replace `{found}` by `noauto`"
        automatic = [one for one in self.options if one in ("auto", "noauto")]
        return "" if automatic[-1:] == ["noauto"] else "add `noauto`"


def parse_fstab(text: str) -> list[FstabEntry]:
    """As systemd reads it: the type and the options may be missing, and `#` begins a comment only
    at the beginning of a line. Pure."""
    found = []
    for line in text.split("\n"):
        fields = [mounts.unescape(one) for one in re.findall(r"[^ \t\r]+", line)]
        if len(fields) >= 2 and not line.lstrip(" \t").startswith("#"):
            options = tuple(fields[3].split(",")) if len(fields) > 3 else ()
            found.append(FstabEntry(fields[0], fields[1], options))
    return found


def mounted_at_boot(config: FilesystemResource, fstab: str) -> str:
    """Why the host itself would mount on the mount point, or the disk anywhere; "" if it would not.
    A folder or an export may well be mounted twice."""
    device = str(LINKS / config.volume) if config.volume else config.device or ""
    for entry in parse_fstab(fstab):
        if not (cure := entry.cure()):
            continue
        if _normal(entry.point) == _normal(config.mountpoint):
            what = config.mountpoint
        elif (disk := _disk(entry.source)) and disk == _disk(device):
            what = f"{device} on {entry.point}"
        else:
            continue
        return (
            f"/etc/fstab mounts {what} by itself, wherever the group runs: remove that line, "
            f"or {cure}"
        )
    return ""


def _normal(path: str) -> str:
    return os.path.normpath(re.sub("/+", "/", path))


def _disk(source: str) -> str:
    """The same text for every name of one disk, also of an absent one; "" for what is no disk."""
    path = path_of(source)
    if not path.startswith("/dev/") or "\0" in path:  # any other path might hang
        return ""
    return "" if os.path.isdir(path) else block_device.number(path) or os.path.realpath(path)


def make(config: FilesystemResource, site: Site) -> Kind:
    """For recovery."""
    commands = config.commands(site.volumes.get(config.volume or "", ""))
    return kind.make(config, site, commands, start_verifies=True)


async def missing(config: FilesystemResource) -> str:
    """Why this node could not have it mounted."""
    if os.geteuid() != 0:
        return "only root may mount: run recovery as root"
    if why := await asyncio.to_thread(
        mounted_at_boot, config, _text(Path(f"{image.host_root()}{FSTAB}"))
    ):
        return why
    if config.type and not await asyncio.to_thread(supported, config.type):
        return f"the kernel of this node has no file system `{config.type}`"
    if why := await asyncio.to_thread(needs.installation, ["mount"]):
        return why
    if config.volume and (why := await asyncio.to_thread(needs.for_attaching)):
        return f"it cannot attach a volume as a device: {why}"
    return ""


async def obstacle(config: FilesystemResource, trial: Trial) -> str:
    """Of its device and its mount point. A process looks, because either may hang."""
    commands = config.commands()
    known = [word for word, holds in ((FIRST, trial.idle), (ALONE, trial.alone)) if holds]
    # The mount point keeps a run that hangs from being taken for another file system's.
    words = [*commands.probe[:-1], "try", config.mountpoint, *known]
    result = await run(words, 60, of_resource("", "", 0, trial.node) | commands.environment)
    return "" if result.ok else result.diagnosis.split(": ", 1)[-1]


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
