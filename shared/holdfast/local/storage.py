"""What a path lies on, in words that can be compared between nodes."""

import os
from collections.abc import Iterable

from holdfast.kinds.filesystem import mounts

_NETWORK = frozenset({"nfs", "nfs4", "cifs", "smb3", "ceph", "lustre", "fuse.glusterfs"})


def storage_of(paths: Iterable[str]) -> dict[str, str]:
    """Type and source of the file system, for each path that exists. May wait for a disk."""
    table, found = mounts.read(), {}
    for path in filter(os.path.exists, paths):
        real = os.path.realpath(path)
        if (mount := mounts.holding(table, real)) is None:
            continue
        source = mount.source
        if mount.type in _NETWORK:  # two folders of one export are not the same data
            inside = os.path.relpath(real, mount.point)
            source = os.path.normpath(f"{source}/{mount.root}/{inside}")
        found[path] = f"{mount.type} {source}"
    return found


def shared(storage: str) -> bool:
    """Whether nodes for which `storage_of` says this see the same files."""
    return storage.partition(" ")[0] in _NETWORK
