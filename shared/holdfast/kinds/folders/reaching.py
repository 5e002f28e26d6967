"""Finds the mounts through which a folder's old place stays writable after its move. Pure.

`home` is the host's mount that holds the folder. See "Shared subtrees" in mount_namespaces(7).
"""

import os
from collections.abc import Iterator, Sequence

from holdfast.local import mounts
from holdfast.local.mounts import Mount


def on_disk(path: str, home: Mount) -> str:
    """The folder's path within its file system."""
    return _rebased(path, home.point, home.root)


def following(home: Mount, everywhere: Sequence[Mount]) -> set[int]:
    """The ids of the mounts that also get what is mounted below `home`."""
    found, groups, waiting = {home.id}, {""}, {home.shared}
    while waiting := waiting - groups:
        groups |= waiting
        receivers = [one for one in everywhere if one.peers & waiting]
        found |= {one.id for one in receivers}
        waiting = {one.shared for one in receivers}
    return found


def bypasses(path: str, home: Mount, table: Sequence[Mount], follow: set[int]) -> Iterator[Mount]:
    """A namespace's writable mounts of the folder, of a part of it, or of a folder above it.

    `follow`: the ids of the mounts that will show the volume at the folder's place.
    """
    folder = on_disk(path, home)
    for one in table:
        if one.device != home.device or one.read_only:
            continue
        if mounts.within(one.root, folder):
            yield one
        elif mounts.within(folder, one.root) and one.id not in follow:
            seen = _rebased(folder, one.root, one.point)
            upon = (other for other in table if other.parent == one.id != other.id)
            covered = any(mounts.within(seen, other.point) for other in upon)
            if not covered and not mounts.hiding(table, one):
                yield one


def inherited(mount: Mount, home: Mount, table: Sequence[Mount], host: Sequence[Mount]) -> bool:
    """Whether a mount is only a namespace's copy of `home`, on a host that shares no mounts.

    There every namespace has such a copy, so it does not tell of a writer. systemd shares them all.
    """
    roots = {(top.device, top.root) if (top := mounts.at(t, "/")) else None for t in (table, host)}
    same = (mount.point, mount.root) == (home.point, home.root)
    return not home.shared and same and len(roots) == 1


def _rebased(path: str, old: str, new: str) -> str:
    return os.path.normpath(os.path.join(new, os.path.relpath(path, old)))
