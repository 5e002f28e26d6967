"""Where the volumes and file systems of the cluster file lie on this node."""

import functools
import os
from collections.abc import Sequence
from typing import NamedTuple

from holdfast.config.model import ClusterFile
from holdfast.config.volumes import DirectoryVolume, DrbdVolume, ReplicatedVolume, SanVolume
from holdfast.local.threads import SharedCall
from holdfast.wire import WatchedResource

RESOLVE_WITHIN = 2.0


class Current(NamedTuple):
    """The cluster file in force, and the resources that run here."""

    cluster: ClusterFile
    watched: Sequence[WatchedResource] = ()


def volume_path(cluster: ClusterFile, name: str, node: str) -> str:
    """The device, file or folder of this node that holds a volume's data; "" if there is none."""
    match cluster.volumes.get(name):
        case DirectoryVolume(path=path) | SanVolume(device=path):
            return path
        case ReplicatedVolume(members=members) if node in members:
            return members[node].path
        case DrbdVolume(members=copies, device=device) if node in copies:
            return copies[node].path or device
    return ""


class RealPaths:
    """Resolves the links in configured paths, once. A path that hangs keeps one thread."""

    def __init__(self) -> None:
        self._calls: dict[str, SharedCall[str]] = {}
        self._known: dict[str, str] = {}

    async def of(self, path: str) -> str:
        """The path without links, or as it is while its file system does not answer."""
        if path not in self._known:
            resolve = functools.partial(os.path.realpath, path)
            call = self._calls.setdefault(path, SharedCall(resolve))
            try:
                self._known[path] = await call(RESOLVE_WITHIN)
            except OSError:
                return path
        return self._known[path]
