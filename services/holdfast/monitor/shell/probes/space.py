"""The probe `space`: free space and inodes of the mounted file systems that nobody else reports."""

import asyncio
import functools
import os
from collections.abc import Callable, Collection, Sequence
from pathlib import Path

from holdfast.config.volumes import DirectoryVolume, ReplicatedVolume
from holdfast.events.fields import Health, Layer
from holdfast.findings.finding import Finding
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.local import mounts, rehearsing
from holdfast.local.mounts import Mount
from holdfast.local.threads import SharedCall
from holdfast.monitor.shell.probes import disk
from holdfast.monitor.shell.probes.base import Threshold, host_subject, require_own_kernel
from holdfast.monitor.shell.probes.inspecting import InspectingProbe
from holdfast.monitor.shell.probes.places import Current, RealPaths, volume_path
from holdfast.probes import ProbeName

EVERY = 15
"""Intervals between two inspections."""
ANSWER_WITHIN, DEADLINE = 10.0, 60.0
"""Seconds for one file system, and for the whole inspection."""
MAX_MOUNTS = 64
_WITHOUT_DEVICE = frozenset(
    {*mounts.NETWORK, "btrfs", "zfs", "tmpfs", "lustre", "virtiofs", "fuse.glusterfs"}
)
"""The types that can fill although their mounts have no block device's number."""
_IN_MEMORY = ("/run", "/tmp", "/dev/shm")  # noqa: S108
_OF_OTHERS = ("/proc", "/sys", "/dev", "/run", "/var/lib", "/var/snap")
"""Any other tmpfs below these folders belongs to the kernel, a session or a container."""


def probe(node: str, current: Callable[[], Current], state: Path) -> InspectingProbe:
    """The probe of this node."""
    return InspectingProbe(
        subject=host_subject(node, ProbeName.SPACE, Layer.STORAGE),
        inspect=Space(node, current, state).inspect,
        interval=EVERY * current().cluster.monitor.interval,
        deadline=DEADLINE,
    )


def fillable(table: Sequence[Mount], reported: Collection[str]) -> list[Mount]:
    """One mount for each file system that can fill, except the devices `reported`. Pure."""
    by_id = {one.id: one for one in table}
    found: dict[str, Mount] = {}
    for one in sorted(filter(_can_fill, table), key=lambda one: (one.root != "/", len(one.point))):
        if one.device in found or one.device in reported or len(found) >= MAX_MOUNTS:
            continue
        # Asking would keep an automount from expiring, or mount it again just after it has.
        if not _automounted(by_id, one) and _visible(table, one):
            found[one.device] = one
    return list(found.values())


def _can_fill(mount: Mount) -> bool:
    if mount.read_only or mounts.within(mount.point, str(rehearsing.FOLDER)):
        return False
    if mount.type == "tmpfs" and mount.point not in _IN_MEMORY:
        return not any(mounts.within(mount.point, folder) for folder in _OF_OTHERS)
    return not mount.device.startswith("0:") or mount.type in _WITHOUT_DEVICE


def _automounted(by_id: dict[int, Mount], mount: Mount) -> bool:
    seen = {mount.id}
    while (parent := by_id.get(mount.parent)) is not None and parent.id not in seen:
        if parent.type == "autofs":
            return True
        seen.add(parent.id)
        mount = parent
    return False


def _visible(table: Sequence[Mount], mount: Mount) -> bool:
    return mounts.at(table, mount.point) is mount and mounts.hiding(table, mount) is None


class Space:
    """Asks each file system in a thread of its own. One that hangs is not asked again."""

    def __init__(self, node: str, current: Callable[[], Current], state: Path) -> None:
        self._node, self._current, self._state = node, current, state
        self._table = SharedCall(mounts.read)
        self._real = RealPaths()
        self._calls: dict[tuple[str, str], SharedCall[os.statvfs_result]] = {}
        self._full: set[str] = set()
        self._chosen: tuple[object, list[Mount]] = (None, [])

    async def inspect(self) -> list[Finding]:
        """One finding for each file system."""
        require_own_kernel()
        table = await self._table(DEADLINE)
        reported = await self._reported(table)
        if self._chosen[0] != (table, reported):
            self._chosen = (table, reported), await asyncio.to_thread(fillable, table, reported)
        self._calls = {
            (one.device, one.point): self._calls.get((one.device, one.point))
            or SharedCall(functools.partial(os.statvfs, one.point))
            for one in self._chosen[1]
        }
        asked = [self._ask(point, call) for (_, point), call in self._calls.items()]
        found = [one for one in await asyncio.gather(*asked) if one is not None]
        self._full = {one.object for one in found if one.state is Health.DEGRADED}
        return found

    async def _reported(self, table: Sequence[Mount]) -> set[str]:
        """The devices whose space the probes `disk` and `filesystem` report."""
        cluster = self._current().cluster
        folders = [str(self._state)]
        for name, volume in cluster.volumes.items():
            path = volume_path(cluster, name, self._node)
            if isinstance(volume, DirectoryVolume):
                folders.append(path)
            elif isinstance(volume, ReplicatedVolume) and path:
                folders.append(os.path.dirname(path))
        found = [mounts.holding(table, await self._real.of(folder)) for folder in folders]
        for group in cluster.groups.values():
            for resource in group.resources.values():
                if isinstance(resource, FilesystemResource):
                    # Only its folder is resolved: a look into the mount could delay its unmount.
                    point = Path(resource.on_node(self._node).mountpoint)
                    folder = await self._real.of(str(point.parent))
                    found.append(mounts.at(table, os.path.join(folder, point.name)))
        return {one.device for one in found if one is not None}

    async def _ask(self, point: str, call: SharedCall[os.statvfs_result]) -> Finding | None:
        try:
            sample = disk.sample(await call(ANSWER_WITHIN), place=point)
        except FileNotFoundError, PermissionError:
            return None
        except OSError as error:
            why = error.strerror or f"no answer within {ANSWER_WITHIN:g} s"
            return Finding(object=point, state=Health.UNKNOWN, reason=f"{point}: {why}")
        threshold = Threshold.below(self._current().cluster.monitor.disk_free_degraded, " %")
        full = threshold.exceeded(sample.value, point in self._full)
        return Finding(
            object=point,
            state=Health.DEGRADED if full else Health.OK,
            reason=f"{sample.reason} ({threshold.describe(sample.value, full)})",
            measurements=sample.measurements,
        )
