"""Identifies the content of a device, and makes a file system on a blank volume only."""

import mmap
import os
import shutil

import orjson

from holdfast.kinds.filesystem.programs import last, log, run
from holdfast.kinds.filesystem.task import Problem, Task

_AT_ONCE = 4 << 20
_SECTOR = 4096
_ZERO = 2
"""Of `base:allocation`: it reads as zeroes."""
_EXT4_FEATURES = (
    "none,sparse_super,large_file,filetype,resize_inode,dir_index,ext_attr,"
    "has_journal,extent,huge_file,flex_bg,metadata_csum,64bit,dir_nlink,extra_isize"
)
"""Debian 12's defaults. Debian 13 adds `orphan_file`, which RHEL 9's e2fsck does not know."""
_MKFS_OPTIONS = {"ext4": ("-O", _EXT4_FEATURES), "ntfs": ("--quick", "--force")}
"""By default mkfs.ntfs zeroes what is blank already, and refuses a disk without partitions."""
_NOTHING, _SEVERAL = 2, 8


def kind_of(device: str) -> str:
    """The type of its file system; "" if it holds nothing that is known. Raises Problem."""
    code, output = run("blkid", "-p", "-o", "export", device)
    if code == _NOTHING:
        return ""
    found = dict(line.split("=", 1) for line in output.splitlines() if "=" in line)
    if code == 0 and found.get("USAGE") == "filesystem":
        return found["TYPE"]
    if code == 0:
        held = found.get("TYPE") or f"a partition table ({found.get('PTTYPE', 'unknown')})"
        raise Problem(f"{device} holds no file system, but {held}: name what is to be mounted")
    if code == _SEVERAL:
        raise Problem(f"{device} holds traces of several file systems: see `wipefs {device}`")
    raise Problem(f"the content of {device} cannot be identified: {last(output)}")


def make(task: Task, device: str, uri: str) -> None:
    """A file system on a volume that is blank, and was told of what type. Raises Problem."""
    if not task.volume:
        raise Problem(f"{device} holds no file system that is known: make one on it")
    if used := first_byte(device, written(uri)):
        raise Problem(
            f"volume {task.volume} holds no file system that is known, but it is not blank (byte "
            f"{used - 1}): it is not formatted. See `Blank volumes` in the README of this kind"
        )
    if not task.type:
        raise Problem(
            f'volume {task.volume} is blank: write `type = "ext4"`, and it gets that file system'
        )
    if shutil.which(f"mkfs.{task.type}") is None:
        raise Problem(f"mkfs.{task.type} is not installed: install it, or make the file system")
    log(f"volume {task.volume} is blank: making {task.type} on it")
    code, output = run(f"mkfs.{task.type}", *_MKFS_OPTIONS.get(task.type, ()), device)
    if code:
        raise Problem(f"mkfs.{task.type}: {last(output)}")


def written(uri: str) -> list[tuple[int, int]] | None:
    """Where a volume may hold something, by offset and length; None: nobody says. A new one is
    nothing but a hole, and need not be read."""
    code, output = run("nbdinfo", "--map", "--json", uri)
    try:
        extents = orjson.loads(output) if code == 0 else None
        return extents and [(e["offset"], e["length"]) for e in extents if not e["type"] & _ZERO]
    except ValueError, TypeError, KeyError:
        return None


def first_byte(device: str, parts: list[tuple[int, int]] | None = None) -> int:
    """The number of the first byte that is not zero, from 1 on; 0: all of it, or of its parts, is
    blank."""
    # Past the cache: nobody needs again what is read here.
    fd = os.open(device, os.O_RDONLY | os.O_DIRECT | os.O_CLOEXEC)
    try:
        end = os.lseek(fd, 0, os.SEEK_END)
        with mmap.mmap(-1, _AT_ONCE) as room:
            for offset, length in [(0, end)] if parts is None else parts:
                begin = offset - offset % _SECTOR
                if found := _scan(fd, room, begin, min(end, offset + length)):
                    return found
        return 0
    finally:
        os.close(fd)


def _scan(fd: int, room: mmap.mmap, offset: int, end: int) -> int:
    zeroes = bytes(_AT_ONCE)
    while offset < end and (count := os.preadv(fd, [room], offset)):
        if room[:count] != zeroes[:count]:
            return offset + next(at for at in range(count) if room[at]) + 1
        offset += count
    return 0
