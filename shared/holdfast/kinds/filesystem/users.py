"""Finds the processes that use a mount.

A bind mount, or a folder where nothing is mounted, has the device number of what lies around it.
So a user is known by the mount that the kernel names for its file, not by that number.
"""

import os
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from holdfast.kinds.filesystem import files, namespaces
from holdfast.kinds.filesystem.files import Opened, unless_gone
from holdfast.kinds.filesystem.namespaces import Namespace
from holdfast.local import mounts, proctable
from holdfast.local.mounts import Mount

_NEVER = re.compile(r"init|systemd.*|sshd.*|dbus-.*|nats-server|login|agetty|nbdfuse|nbd-client")
_OURS = re.compile(
    r"holdfast\.(monitor|recovery|storage_replication|failover_decider|notifier|console|pod|web)"
    r"(\..*)?|(.*/)?holdfast"
)
_LINKS = {"cwd": "works in", "root": "has as its root", "exe": "runs"}
_RING, _CONTEXT = "anon_inode:[io_uring]", "anon_inode:[fscontext]"


@dataclass(frozen=True, slots=True)
class User:
    """A process, and the first thing by which it uses the mount."""

    pid: int
    name: str
    how: str
    spared: bool
    """It is ended by nobody: process 1, a way in for operators, or Holdfast itself."""
    ticks: int
    """Its start, which with the pid names the process."""

    def __str__(self) -> str:
        return f"{self.name} ({self.pid}: {self.how})"


class Search:
    """For the users of some mounts, of their copies, and of mounts that are in no table."""

    def __init__(
        self,
        spaces: Sequence[Namespace],
        wanted: Collection[Mount] = (),
        *,
        alone: bool = False,
        detached: Callable[[Opened], bool] = lambda _: False,
        devices: Collection[str] = (),
        nodes: Collection[str] = (),
    ) -> None:
        """`alone`: see `same`. `detached` judges a file whose mount is in no table, and `devices`
        has the numbers of such mounts. `nodes`: device files whose users count too."""
        listed = [one for space in spaces for one in space.table]
        self._tables = {space.name: space.table for space in spaces}
        copies = (one for mount in wanted for one in same(listed, mount, alone=alone))
        self._ids = {one.id: one.device for one in copies}
        self._others = {one.id for one in listed} - set(self._ids)
        self._detached, self._nodes = detached, nodes
        numbers = (one.partition(":") for one in (*devices, *(one.device for one in wanted)) if one)
        self._numbers = {f"{int(major):02x}:{int(minor):02x}" for major, _, minor in numbers}

    def users(self, pids: Iterable[int] | None = None) -> list[User]:
        """Among these processes, or among all. Raises OSError."""
        among = proctable.pids() if pids is None else pids
        return described((pid, next(self._uses(pid), "")) for pid in among if pid != os.getpid())

    def _uses(self, pid: int) -> Iterator[str]:
        first = 0
        for entry in namespaces.threads(pid):
            thread = f"/proc/{entry}"
            with unless_gone():
                if not proctable.shares(first, int(entry), proctable.FOLDERS):
                    for link, how in _LINKS.items():
                        if self._is_on(path := f"{thread}/{link}"):
                            yield f"{how} {os.readlink(path)}"
                if not proctable.shares(first, int(entry), proctable.DESCRIPTORS):
                    for number in os.listdir(f"{thread}/fd"):
                        with unless_gone():
                            yield from self._by_descriptor(pid, thread, number)
                if not first and os.readlink(f"{thread}/root"):  # an ended thread has none
                    first = int(entry)
                    yield from self._by_memory(thread)

    def _by_descriptor(self, pid: int, thread: str, number: str) -> Iterator[str]:
        name = os.readlink(descriptor := f"{thread}/fd/{number}")
        if name in self._nodes or (name.startswith("/") and self._is_on(descriptor)):
            yield f"has {name} open"
        elif name == _RING:
            for path in files.registered(_about(thread, number)):
                if self._is_named(thread, mounts.unescape(path)):
                    yield f"has {path} in an io_uring"
        # Only a Unix socket has this field.
        elif name.startswith("socket:") and (
            sent := files.field(_about(thread, number), "scm_fds")
        ):
            with files.of_socket(pid, int(number), sent=sent != "0") as links:
                uses = [how.format(os.readlink(link)) for how, link in links if self._is_on(link)]
            yield from uses

    def _by_memory(self, thread: str) -> Iterator[str]:
        seen, maps = set[str](), files.read(f"{thread}/maps")
        if not any(f" {number} " in maps for number in self._numbers):
            return
        for line in maps.split("\n"):
            fields = line.split(maxsplit=5)
            if len(fields) == 6 and fields[3] in self._numbers and fields[5] not in seen:
                seen.add(path := fields[5])
                span = "-".join(f"{int(one, 16):x}" for one in fields[0].split("-"))
                # In a user namespace even root may not follow these links.
                told = files.opened(link := f"{thread}/map_files/{span}") is not None
                if self._is_on(link) if told else self._is_named(thread, path):
                    yield f"has {path} in its memory"

    def _is_on(self, link: Path | str) -> bool:
        if (file := files.opened(link, self._others)) is None:
            return False
        # The id may be a new mount's by now. Only the files of a disk surely have its number.
        device = self._ids.get(file.mount, "")
        return device == file.device or device.startswith("0:") or self._detached(file)

    def _is_named(self, thread: str, path: str) -> bool:
        holder = mounts.holding(self._tables.get(os.readlink(f"{thread}/ns/mnt"), ()), path)
        return holder is not None and holder.id in self._ids


def described(uses: Iterable[tuple[int, str]]) -> list[User]:
    """Of pids and their uses, those that have one and still live."""
    found, above = [], _ancestors()
    for pid, how in uses:
        with unless_gone():
            if how:
                name = proctable.name(pid)
                spared = pid in above or spare(name, proctable.arguments(pid))
                found.append(User(pid, name, how, spared, proctable.start_ticks(pid)))
    return found


def suspects() -> list[User]:
    """The processes that hold files or file systems which the kernel does not name."""

    def hidden(pid: int) -> str:
        process = f"/proc/{pid}"
        with unless_gone():
            for number in os.listdir(f"{process}/fd"):
                with unless_gone():
                    name, about = os.readlink(f"{process}/fd/{number}"), _about(process, number)
                    if name == _CONTEXT:
                        return "is mounting something"
                    if any(not one.startswith("/") for one in files.registered(about)):
                        return "has files in an io_uring"
                    if files.field(about, "scm_fds") not in ("", "0"):
                        return "was sent files"
        return ""

    return described((pid, hidden(pid)) for pid in proctable.pids())


def same(table: Iterable[Mount], mount: Mount, *, alone: bool) -> list[Mount]:
    """The mounts of a table that are this one, or its copies. `alone`: its device is nobody
    else's, so that every mount of that device counts. Pure."""
    return [
        one
        for one in table
        if one.device == mount.device
        and (
            alone
            or one.id == mount.id
            or (one.root == mount.root and not one.peers.isdisjoint(mount.peers))
        )
    ]


def spare(name: str, command: list[str]) -> bool:
    """Whether a program is one that nobody ends for a file system. Pure."""
    return bool(_NEVER.fullmatch(name)) or any(_OURS.fullmatch(word) for word in command[:5])


def _about(process: str, number: str) -> str:
    return files.read(f"{process}/fdinfo/{number}")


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
