"""The mount table, read from /proc, and queries on it. Reading never waits for a disk."""

import os
import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from holdfast.local import image

OWN, HOST = Path("/proc/self/mountinfo"), Path("/proc/1/mountinfo")
NETWORK = ("nfs", "nfs4", "cifs", "smb3", "ceph")
OF_VOLUMES = ("/dev/nbd", "/dev/loop", "/dev/drbd", "/dev/holdfast/")
"""How the source of a mount begins that may lie on a volume."""
_OCTAL = re.compile(r"\\([0-7]{3})")
_NETWORK = frozenset({"nfs", "nfs4", "cifs", "smb3", "ceph", "lustre", "fuse.glusterfs"})


@dataclass(frozen=True, slots=True)
class Mount:
    """One line of mountinfo."""

    id: int
    device: str
    """`major:minor` of the file system."""
    root: str
    """Which folder of the file system."""
    point: str
    options: frozenset[str]
    """Of this mount and of its file system."""
    peers: frozenset[str]
    """Groups of mounts that follow each other into other namespaces."""
    type: str
    source: str
    parent: int = 0
    """The id of the mount that this one is mounted on."""
    shared: str = ""
    """The one of `peers` to which this mount passes on what is mounted below it."""

    @property
    def read_only(self) -> bool:
        """Also by the kernel's own decision, after an error."""
        return not self.options.isdisjoint(("ro", "emergency_ro", "shutdown"))


def read(path: Path = OWN) -> list[Mount]:
    """The mounts of a namespace. Raises OSError."""
    return parse(os.fsdecode(path.read_bytes()))


def host_table() -> Path:
    """That of the host, if this process may see it: a service may have a namespace of its own."""
    try:
        HOST.open("rb").close()
    except OSError:
        return OWN
    return HOST


def parse(text: str) -> list[Mount]:
    """Lines as the kernel writes them, in its order; others are left out. Pure."""
    found = []
    for line in text.split("\n"):
        own, dash, about = line.partition(" - ")
        fields, filesystem = own.split(" "), about.split(" ")
        if not dash or len(fields) < 6 or len(filesystem) < 3 or not fields[0].isdecimal():
            continue
        found.append(
            Mount(
                id=int(fields[0]),
                device=fields[2],
                root=unescape(fields[3]),
                point=unescape(fields[4]),
                options=frozenset([*fields[5].split(","), *filesystem[2].split(",")]),
                peers=frozenset(
                    field.partition(":")[2]
                    for field in fields[6:]
                    if field.startswith(("shared:", "master:"))
                ),
                type=filesystem[0],
                source=unescape(filesystem[1]),
                parent=int(fields[1]) if fields[1].isdecimal() else 0,
                shared=next((one[7:] for one in fields[6:] if one.startswith("shared:")), ""),
            )
        )
    return found


def at(mounts: Iterable[Mount], point: str) -> Mount | None:
    """What is mounted exactly there; of several, the topmost. Pure."""
    return next((one for one in reversed(list(mounts)) if one.point == point), None)


def resolve(point: str) -> str:
    """A mount point as the table names it: no link in it. What is mounted there is not touched."""
    folder, name = os.path.split(point)
    path = os.path.join(os.path.realpath(folder), name)
    return path if at(read(), path) else os.path.realpath(path)


def below(mounts: Iterable[Mount], point: str) -> list[Mount]:
    """What is mounted within a folder, the innermost first. Pure."""
    inside = point.rstrip("/") + "/"
    return [one for one in reversed(list(mounts)) if one.point.startswith(inside)]


def within(path: str, folder: str) -> bool:
    """Whether a path is a folder, or lies below it. Pure."""
    return path == folder or path.startswith(folder.rstrip("/") + "/")


def upon(table: Sequence[Mount], mount: Mount) -> list[Mount]:
    """What is mounted over or inside a mount, in the order in which it can be unmounted. Pure."""
    children = [one for one in table if one.parent == mount.id != one.id]
    children.sort(key=lambda one: len(one.point))
    return [one for child in children for one in (*upon(table, child), child)]


def hiding(table: Sequence[Mount], mount: Mount) -> Mount | None:
    """The mount over a folder above this one, through which no path leads to it. Pure."""
    by_id = {one.id: one for one in table}
    step = by_id.pop(mount.id, None)
    while step is not None:
        for one in table:
            above = one.point not in ("/", step.point) and within(step.point, one.point)
            if above and one.parent == step.parent != one.id:
                return one
        step = by_id.pop(step.parent, None)
    return None


def holding(mounts: Iterable[Mount], path: str) -> Mount | None:
    """On which mount a path lies: the deepest, and of several there the topmost. Pure."""
    found: Mount | None = None
    for one in mounts:
        if within(path, one.point) and (found is None or len(one.point) >= len(found.point)):
            found = one
    return found


def unescape(field: str) -> str:
    """Blanks and the like are octal numbers of bytes there."""
    return _OCTAL.sub(lambda found: chr(int(found[1], 8)), field)


def _real(path: str) -> str:
    """The path as the namespace of its mount names it, without links; empty if there is none."""
    try:
        descriptor = os.open(path, os.O_PATH | os.O_CLOEXEC)
    except OSError, ValueError:
        return ""
    try:
        return os.readlink(f"/proc/self/fd/{descriptor}")
    finally:
        os.close(descriptor)


def storage_of(paths: Iterable[str]) -> dict[str, str]:
    """Type and source of the file system, for each path that exists. May wait for a disk."""
    root = image.host_root()
    table, found = read(HOST if root else OWN), {}
    for path in paths:
        real = _real(root + path)
        if not real or (mount := holding(table, real)) is None:
            continue
        source = mount.source
        if mount.type in _NETWORK:  # two folders of one export are not the same data
            inside = os.path.relpath(real, mount.point)
            source = os.path.normpath(f"{source}/{mount.root}/{inside}")
        found[path] = f"{mount.type} {source}"
    return found


def is_shared_storage(storage: str) -> bool:
    """Whether nodes for which `storage_of` says this see the same files."""
    return storage.partition(" ")[0] in _NETWORK


def with_shared_storage(folders: Iterable[str]) -> list[str]:
    """These folders, and those where the host has mounted shared storage. Raises OSError."""
    return [*folders, *(one.point for one in read(host_table()) if is_shared_storage(one.type))]
