"""Finds what the kernel itself keeps on a file system, and releases it where that can be done.

Loop devices, swap files, NFS exports and the like have no process that could be ended.
"""

import contextlib
import fcntl
import os
import re
import shlex
import struct
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from holdfast.kinds.filesystem.files import field, unless_gone
from holdfast.kinds.filesystem.namespaces import Namespace
from holdfast.kinds.filesystem.programs import log, run
from holdfast.local import absent, mounts
from holdfast.local.mounts import Mount

_LOOP_STATUS, _LOOP_STATUS_SIZE = 0x4C05, 232
_LAYERS = ("lowerdir", "lowerdir+", "datadir+", "upperdir")
_BY_SOURCE = ("ecryptfs", "erofs")
"""Types whose source may be a folder or a file."""
_NFSD = Path("/proc/fs/nfsd")


@dataclass(frozen=True, slots=True)
class Placed:
    """A mount, and its namespace."""

    mount: Mount
    space: Namespace

    @property
    def foreign(self) -> bool:
        """Whether it is in another namespace than the host's."""
        return bool(self.space.files)

    def has(self, path: str) -> bool:
        """Whether a path of its namespace lies on this mount."""
        return mounts.holding(self.space.table, path) == self.mount

    def __str__(self) -> str:
        return f"{self.mount.point} in {self.space}" if self.foreign else self.mount.point


@dataclass(frozen=True, slots=True)
class Loop:
    """A loop device and its file. `nodes`: its device file, and those of its partitions."""

    file: str
    nodes: tuple[str, ...]
    numbers: tuple[str, ...]
    holders: tuple[str, ...]
    """The devices that are built on it, as by LVM or cryptsetup."""


@dataclass(frozen=True, slots=True)
class Use:
    """A use by the kernel, and the cure for people."""

    what: str
    cure: str
    release: Callable[[], object] | None = None
    """None: a stop cannot end this use."""
    late: bool = False
    """The release disturbs others, so it waits until processes are killed too."""

    def __str__(self) -> str:
        return f"{self.what}: {self.cure}"


def above(
    spaces: Sequence[Namespace], base: Sequence[Placed], disk: str = ""
) -> tuple[list[Placed], list[Loop]]:
    """The mounts and loop devices whose data lies on these mounts, or anywhere on `disk`. The
    mounts are in the order for unmounting. Raises OSError."""
    found, loops, level = list[Placed](), list[Loop](), base
    known = {one.mount.device for one in base} | {disk}
    while level or disk:
        loops += (new := list(_loops(level, disk)))
        nodes = {node for loop in new for node in loop.nodes}
        devices = {number for loop in new for number in loop.numbers}
        for space in spaces:
            for mount in space.table:
                if mount.source in nodes or _is_layered(mount, space, spaces[0], level):
                    devices.add(mount.device)
        devices -= known
        level = [
            Placed(mount, space)
            for space in reversed(spaces)
            for mount in reversed(space.table)
            if mount.device in devices
        ]
        found, known, disk = [*level, *found], known | devices, ""
    return found, list(dict.fromkeys(loops))


def uses(placed: Sequence[Placed], loops: Sequence[Loop]) -> list[Use]:
    """All that the kernel keeps on these mounts and loop devices. Raises OSError."""
    here = [one for one in placed if not one.foreign]
    nodes = {node for loop in loops for node in loop.nodes}

    def ours(path: str) -> bool:
        return path in nodes or any(one.has(path) for one in here)

    exports = (use for one in here for use in _exports(one))
    return [*_swaps(ours), *map(_of_loop, loops), *exports, *_programs(ours), *_targets(ours)]


def _is_layered(mount: Mount, space: Namespace, host: Namespace, base: Sequence[Placed]) -> bool:
    if mount.type == "overlay":
        options = (one.partition("=") for one in mount.options)
        values = (mounts.unescape(value) for key, _, value in options if key in _LAYERS)
        paths = [path for value in values for path in re.split(r"(?<!\\):", value)]
    elif mount.type in _BY_SOURCE:
        paths = [mount.source]
    else:
        return False
    if space is host:  # what was mounted earlier lies on the folder that a later mount hides
        table = space.table[: space.table.index(mount)]
    elif any(one.device == mount.device for one in host.table):
        return False  # a copy, which is judged by its original
    else:
        table = [one for one in space.table if one != mount]
    below = [one.mount for one in base if one.space is space]
    return bool(below) and any(mounts.holding(table, path) in below for path in paths)


def _loops(base: Sequence[Placed], disk: str) -> Iterator[Loop]:
    for backing in absent.glob(Path("/sys/block"), "loop*/loop/backing_file"):
        folder, file = backing.parents[1], _text(backing).removesuffix("\n")
        named = [one.mount for one in base if one.has(file)]
        if not (named or disk):
            continue
        with unless_gone():
            # The name may be that of another namespace, so the device decides.
            with open(f"/dev/{folder.name}", "rb", buffering=0) as node:
                status = fcntl.ioctl(node, _LOOP_STATUS, bytes(_LOOP_STATUS_SIZE))
            (device,) = struct.unpack_from("=Q", status)
            number = f"{os.major(device)}:{os.minor(device)}"
            btrfs = any(one.type == "btrfs" for one in named)  # its files have other numbers
            if number in (disk, *(one.device for one in named)) or (
                btrfs and os.stat(file).st_dev == device
            ):
                parts = [folder, *absent.glob(folder, f"{folder.name}p*")]
                holders = [top for one in parts for top in absent.glob(one, "holders/*")]
                yield Loop(
                    file,
                    tuple(f"/dev/{one.name}" for one in parts),
                    tuple(_text(one / "dev").strip() for one in parts),
                    tuple(f"/dev/{top.name}" for top in holders),
                )


def _of_loop(loop: Loop) -> Use:
    node = loop.nodes[0]
    if loop.holders:
        what = f"{loop.holders[0]} is built on {node}, whose file is {loop.file}"
        return Use(what, f"close what `lsblk {node}` shows, then run `losetup --detach {node}`")
    cure = f"run `losetup --detach {node}`"
    return Use(f"{loop.file} is the file of {node}", cure, partial(_detach, loop))


def _detach(loop: Loop) -> None:
    """The kernel puts this off until the last user has gone, and then gives the number away."""
    if _text(Path("/sys/block", Path(loop.nodes[0]).name, "loop/backing_file")) == f"{loop.file}\n":
        run("losetup", "--detach", loop.nodes[0])


def _swaps(ours: Callable[[str], bool]) -> Iterator[Use]:
    for line in _text(Path("/proc/swaps")).split("\n")[1:-1]:
        name, *_, used, _ = line.split()
        if ours(path := mounts.unescape(name)):
            free = field(_text(Path("/proc/meminfo")), "MemAvailable").removesuffix(" kB")
            cure = f"run `swapoff {shlex.quote(path)}`"
            if int(used) < int(free):
                yield Use(f"{path} is swap space", cure, partial(run, "swapoff", path))
            else:
                yield Use(f"{path} is swap space", f"free {int(used) >> 10} MiB, then {cure}")


def _exports(placed: Placed) -> Iterator[Use]:
    """The kernel's server holds what clients have lately asked for, have locked, or have open."""
    if not (cached := _text(Path("/proc/net/rpc/nfsd.export/content"))):
        return
    point = placed.mount.point
    listed = re.findall(r"(?m)^(/\S*)\s+([^\s(]+)\(", _text(Path("/var/lib/nfs/etab")))
    exported = [
        f"{who}:{path}" for name, who in listed if placed.has(path := mounts.unescape(name))
    ]
    asked = map(mounts.unescape, re.findall(r"(?m)^(?:# )?(/\S*)", cached))
    if exported or any(map(placed.has, asked)):
        cure = "remove the export, and run `exportfs -f`"
        yield Use(f"{point} is exported by NFS", cure, partial(_flush_exports, placed.mount))
    for one in exported:
        cure = f"run `exportfs -u {shlex.quote(one)}`"
        yield Use(f"{one} is exported", cure, partial(run, "exportfs", "-u", one), late=True)
    major, minor = map(int, placed.mount.device.split(":"))
    for client in _NFSD.glob("clients/*") if placed.mount.root == "/" else ():
        if f'superblock: "{major:02x}:{minor:02x}:' in _text(client / "states"):
            what = f"the NFS client {field(_text(client / 'info'), 'address')} has files open"
            expire = partial(_write, client / "ctl", "expire")
            yield Use(what, "unmount the export there", expire, late=True)


def _flush_exports(mount: Mount) -> None:
    if mount.root == "/":  # the kernel drops the locks of the whole file system
        _write(_NFSD / "unlock_filesystem", mount.point)
    run("exportfs", "-f")


def _programs(ours: Callable[[str], bool]) -> Iterator[Use]:
    folder = Path("/proc/sys/fs/binfmt_misc")
    there = mounts.at(mounts.read(), str(folder))
    for entry in folder.iterdir() if there and there.type != "autofs" else ():
        found = re.search(r"(?m)^interpreter (.*)\nflags: \w*F", _text(entry))
        if found and ours(found[1]):
            yield Use(f"{found[1]} is an interpreter of binfmt_misc", f"write -1 to {entry}")


def _targets(ours: Callable[[str], bool]) -> Iterator[Use]:
    for info in Path("/sys/kernel/config/target/core").glob("fileio_*/*/info"):
        found = re.search(r"File: (.*?)  Size:", _text(info))
        if found and ours(found[1]):
            cure = f"run `targetcli /backstores/fileio delete {shlex.quote(info.parent.name)}`"
            yield Use(f"{found[1]} is a disk of the SCSI target", cure)


def _text(path: Path) -> str:
    with unless_gone():
        return os.fsdecode(path.read_bytes())
    return ""


def _write(path: Path, text: str) -> None:
    try:
        with contextlib.suppress(FileNotFoundError), open(path, "r+b", buffering=0) as file:
            file.write(os.fsencode(f"{text}\n"))
    except OSError as error:
        log(f"{path}: {error.strerror}")
