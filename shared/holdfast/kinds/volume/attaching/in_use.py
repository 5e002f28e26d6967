"""Finds the users of a file or block device of this host."""

import os
import stat
from pathlib import Path

from holdfast.kinds.volume.attaching.attachments import AttachError
from holdfast.local import block_device, mounts, proctable

SHOWN = 5


def in_use(path: Path, reason: str) -> AttachError:
    """Why it is not detached: the users that were found, or whoever refused."""
    if held := block_device.built_on(block_device.number(path)):
        return AttachError(
            f"it is in use: this host has activated {held[0]} on it",
            place=str(path),
            cure=f"unmount what `lsblk {path}` shows, run `{held[1]}`, then detach again",
        )
    return AttachError(
        f"it is in use: {reason}",
        place=str(path),
        cure="unmount it, stop what has it open, then detach again",
    )


def users(path: Path, *, but: str | None = None) -> list[str]:
    """Whoever has it open or mounted, as far as this user may see; empty: nobody is seen.

    `but`: the name of a program that does not count.
    """
    found = [*_mounts(str(path)), *_loops(path), *_processes(path, but)]
    return found[:SHOWN]


def _mounts(device: str) -> list[str]:
    number = _number(device)
    return [
        f"mounted at {one.point}"
        for one in mounts.read()
        # One disk has several names: /dev/dm-0 is mounted as /dev/mapper/NAME.
        if one.source == device
        or (number and one.source.startswith("/dev/") and _number(one.source) == number)
    ]


def _number(device: str) -> int:
    """Of a block device; 0: it is none."""
    try:
        about = os.stat(device)
    except OSError:
        return 0
    return about.st_rdev if stat.S_ISBLK(about.st_mode) else 0


def _loops(path: Path) -> list[str]:
    found = []
    for backing in Path("/sys/block").glob("loop*/loop/backing_file"):
        try:
            behind = backing.read_text(encoding="utf-8", errors="replace").strip()
        except OSError:
            continue  # it ended just now
        if behind == str(path):
            loop = f"/dev/{backing.parents[1].name}"
            found.append(", ".join([f"the disk of {loop}", *_mounts(loop)]))
    return found


def _processes(path: Path, but: str | None) -> list[str]:
    """A device by its number, since it may have several names; a file by its name."""
    try:
        about = path.stat()
    except OSError:
        return []
    device = about.st_rdev if stat.S_ISBLK(about.st_mode) else 0
    found = []
    for process in proctable.pids():
        try:
            opened = proctable.descriptors(process)
            if process != os.getpid() and any(_same(one, path, device) for one in opened):
                name = proctable.name(process)
                if name != but:
                    found.append(f"open in {name} ({process})")
        except OSError:
            continue  # it ended just now, or is another user's
    return found


def _same(opened: str, path: Path, device: int) -> bool:
    try:
        if device:
            about = os.stat(opened)
            return stat.S_ISBLK(about.st_mode) and about.st_rdev == device
        return os.readlink(opened) == str(path)
    except FileNotFoundError:  # closed meanwhile
        return False
