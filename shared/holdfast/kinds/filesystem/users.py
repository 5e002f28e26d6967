"""Finds the processes that use a mount: by open files, working folders, programs and libraries.

A bind mount, or a folder where nothing is mounted, has the device number of what lies around it.
So a user is known by the mount that the kernel names for what he has open, not by that number.
"""

import contextlib
import ctypes
import os
import re
import struct
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from holdfast.local import mounts, proctable
from holdfast.local.mounts import Mount

PROC = Path("/proc")
_LIBC = ctypes.CDLL(None)
_STATX_SIZE, _STATX_INODE, _STATX_DEVICE = 256, 32, 136
_ASK_INODE = 0x100
_OF_FD_CACHED = 0x1000 | 0x4000  # AT_EMPTY_PATH, AT_STATX_DONT_SYNC
_NEVER = re.compile(r"init|systemd.*|sshd.*|dbus-.*|nats-server|login|agetty|nbdfuse|nbd-client")
_OURS = re.compile(
    r"holdfast\.(monitor|recovery|storage_replication|failover_decider|notifier|console|pod|web)"
    r"(\..*)?|(.*/)?holdfast"
)


@dataclass(frozen=True, slots=True)
class User:
    """A process, and the first thing by which it uses the mount."""

    pid: int
    name: str
    how: str
    spared: bool
    """It is ended by nobody: process 1, a way in for operators, or Holdfast itself."""

    def __str__(self) -> str:
        return f"{self.name} ({self.pid}: {self.how})"


@dataclass(frozen=True, slots=True)
class Opened:
    """A file or folder that a process holds: the id of its mount, `major:minor`, and its inode."""

    mount: int
    device: str
    inode: int


def users(mount: Mount, *, alone: bool) -> list[User]:
    """Whoever uses it, in whatever namespace. `alone`: its device is nobody else's, so that every
    mount of that device counts."""
    entries = list(filter(str.isdecimal, os.listdir(PROC)))
    namespaces = {
        namespace: (table, {one.id for one in same(table, mount, alone=alone)})
        for namespace, (_, table) in tables().items()
    }
    found = []
    above = _ancestors()
    for entry in entries:
        with contextlib.suppress(OSError, ValueError):  # it ended just now
            table, ids = namespaces.get(os.readlink(PROC / entry / "ns/mnt"), ([], set()))
            if ids and (how := next(_uses(PROC / entry, table, ids, mount.device), "")):
                name = (PROC / entry / "comm").read_text(errors="replace").strip()
                spared = int(entry) in above or spare(name, _command(PROC / entry))
                found.append(User(int(entry), name, how, spared))
    return found


def tables() -> dict[str, tuple[str, list[Mount]]]:
    """The mounts of every namespace, and the entry of /proc that shows them. A process in a root
    of its own is shown only those below that, and a thread of the kernel may be shown none: so the
    longest table of a namespace is its own."""
    found: dict[str, tuple[str, list[Mount]]] = {}
    seen = set[tuple[str, str]]()
    for entry in ("self", *filter(str.isdecimal, os.listdir(PROC))):
        with contextlib.suppress(OSError, ValueError):
            namespace = os.readlink(PROC / entry / "ns/mnt")
            view = namespace, os.readlink(PROC / entry / "root")
            if view not in seen and (table := mounts.read(PROC / entry / "mountinfo")):
                seen.add(view)
                if namespace not in found or len(table) > len(found[namespace][1]):
                    found[namespace] = entry, table
    return found


def strays(is_ours: Callable[[int, str], bool]) -> list[User]:
    """Who uses a mount that is in no table any more. `is_ours`: by mount id and device number."""
    listed = {one.id for _, table in tables().values() for one in table}
    found = []
    above = _ancestors()
    for entry in filter(str.isdecimal, os.listdir(PROC)):
        process = PROC / entry
        with contextlib.suppress(OSError):
            links = [process / "cwd", process / "root", process / "exe"]
            for link in (*links, *(process / "fd").iterdir()):
                if (file := opened(link, listed)) and is_ours(file.mount, file.device):
                    name = (process / "comm").read_text(errors="replace").strip()
                    spared = int(entry) in above or spare(name, _command(process))
                    found.append(User(int(entry), name, f"has {os.readlink(link)} open", spared))
                    break
    return found


def opened(link: Path, listed: set[int]) -> Opened | None:
    """What a link of /proc leads to, unless the id of its mount is listed. Never waits."""
    with contextlib.suppress(OSError):
        if not os.readlink(link).startswith("/"):  # a socket or a pipe
            return None
        fd = os.open(link, os.O_PATH | os.O_CLOEXEC)
        try:
            mount = _mount_id(Path(f"/proc/self/fdinfo/{fd}").read_text())
            about = ctypes.create_string_buffer(_STATX_SIZE)
            # Not fstat, which waits for a server that hangs.
            if mount not in listed and not _LIBC.statx(fd, b"", _OF_FD_CACHED, _ASK_INODE, about):
                major, minor = struct.unpack_from("=II", about, _STATX_DEVICE)
                (inode,) = struct.unpack_from("=Q", about, _STATX_INODE)
                return Opened(mount, f"{major}:{minor}", inode)
        finally:
            os.close(fd)
    return None


def _mount_id(about: str) -> int:
    """Of a line of fdinfo."""
    return int(about.partition("mnt_id:")[2].split(maxsplit=1)[0])


def same(table: Iterable[Mount], mount: Mount, *, alone: bool) -> list[Mount]:
    """The mounts of a namespace that are this one, or its copies there. Pure."""
    return [
        one
        for one in table
        if one.device == mount.device
        and (
            alone
            or one == mount
            or (one.root == mount.root and not one.peers.isdisjoint(mount.peers))
        )
    ]


def spare(name: str, command: list[str]) -> bool:
    """Whether a program is one that nobody ends for a file system. Pure."""
    return bool(_NEVER.fullmatch(name)) or any(_OURS.fullmatch(word) for word in command[:5])


def _uses(process: Path, table: list[Mount], ids: set[int], device: str) -> Iterator[str]:
    """What it uses, in words. Only names are read: the file system itself may hang."""
    for what, link in (("works in", "cwd"), ("has as its root", "root"), ("runs", "exe")):
        with contextlib.suppress(OSError):
            path = os.readlink(process / link)
            if _on(table, ids, path):
                yield f"{what} {path}"
    for number in os.listdir(process / "fdinfo"):
        with contextlib.suppress(OSError):
            about = (process / "fdinfo" / number).read_text()
            if _mount_id(about) in ids:
                yield f"has {os.readlink(process / 'fd' / number)} open"
    major, _, minor = device.partition(":")
    number = f"{int(major):02x}:{int(minor):02x}"
    for line in (process / "maps").read_text(errors="surrogateescape").splitlines():
        fields = line.split(maxsplit=5)
        if len(fields) == 6 and fields[3] == number and _on(table, ids, fields[5]):
            yield f"has {fields[5]} in its memory"


def _on(table: list[Mount], ids: set[int], path: str) -> bool:
    holder = mounts.holding(table, path.removesuffix(" (deleted)"))
    return holder is not None and holder.id in ids


def _command(process: Path) -> list[str]:
    return (process / "cmdline").read_bytes().decode(errors="replace").split("\0")


def _ancestors() -> set[int]:
    """This process and those above it, up to process 1."""
    pid, found = os.getpid(), set[int]()
    while pid and pid not in found:
        found.add(pid)
        try:
            pid = proctable.stat(pid).parent
        except OSError:
            break
    return found | {1}
