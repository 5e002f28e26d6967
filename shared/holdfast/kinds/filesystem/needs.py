"""The programs and kernel modules that a file system on a volume needs, and how to get them."""

import os
import shutil
from collections.abc import Collection, Iterable
from pathlib import Path

from holdfast.kinds.filesystem.programs import PATH
from holdfast.kinds.volume.attaching import device, file
from holdfast.local.programs import run_blocking

MODPROBE_WITHIN = 20.0
_E2FSPROGS, _XFSPROGS = ("e2fsprogs", "e2fsprogs"), ("xfsprogs", "xfsprogs")
_PACKAGES = {
    "blkid": ("util-linux", "util-linux"),
    "fusermount3": ("fuse3", "fuse3"),
    "losetup": ("mount", "util-linux"),
    "modprobe": ("kmod", "kmod"),
    "mount": ("mount", "util-linux"),
    "nbdfuse": ("libnbd-bin", "nbdfuse"),
    "rsync": ("rsync", "rsync"),
    "fsck.ext4": _E2FSPROGS,
    "mkfs.ext4": _E2FSPROGS,
    "mkfs.xfs": _XFSPROGS,
}
"""By program: its package for apt, and for dnf."""
_OF_TYPE = {"ext4": ("mkfs.ext4", "fsck.ext4"), "xfs": ("mkfs.xfs",)}
_FOR_FILE = ("nbdfuse", "fusermount3", "losetup")


def packages(programs: Collection[str]) -> tuple[list[str], list[str]]:
    """The packages that bring these programs: for apt, and for dnf."""
    apt, dnf = (sorted({_PACKAGES[one][n] for one in programs}) for n in (0, 1))
    return apt, dnf


def installation(programs: Iterable[str]) -> str:
    """The programs that this node lacks, with the install commands; "" if it has them all."""
    path = os.pathsep.join(filter(None, (os.environ.get("PATH"), PATH)))
    absent = [one for one in programs if shutil.which(one, path=path) is None]
    if not absent:
        return ""
    apt, dnf = map(" ".join, packages(absent))
    return (
        f"{', '.join(absent)} {'is' if len(absent) == 1 else 'are'} not installed: run "
        f"`apt-get install {apt}`, or `dnf install {dnf}`"
    )


def for_new_volume(type: str, *more: str) -> str:
    """What this node lacks to format and mount a volume, with the cure; "" if nothing.

    `more`: further programs, so that one command installs all.
    """
    programs = ("mount", "blkid", *_OF_TYPE.get(type, ()), *more)
    if device.reliable():
        return installation(programs)
    return installation((*_FOR_FILE, *programs)) or for_attaching()


def for_attaching() -> str:
    """Why this node cannot attach a volume as a device, with the cure; "" if it can.

    Kernel modules are loaded as needed.
    """
    if device.reliable():
        return ""
    why = _for_file()
    return "" if device.possible() else why


def _for_file() -> str:
    if why := installation(_FOR_FILE):
        return why
    for module, node in (("fuse", "fuse"), ("loop", "loop*")):
        if not _load(module, node):
            cure = installation(["modprobe"]) or f"see why `modprobe {module}` fails"
            return f"the kernel module {module} is not available: {cure}"
    return "" if file.possible() else "/dev/fuse is not usable, or nbdfuse is not on the PATH"


def _load(module: str, node: str) -> bool:
    """Whether the module's device exists. Under systemd it does, and its use loads the module."""
    if not any(Path("/dev").glob(node)):
        run_blocking(["modprobe", "--quiet", module], MODPROBE_WITHIN)
    return any(Path("/dev").glob(node))
