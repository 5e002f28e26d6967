"""The probe `hung-io`: block devices whose requests wait, while none ends.

While all is well, /proc/diskstats is read every second interval. How devices rest on each other is
read from sysfs only while one has stalled.
"""

import contextlib
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from holdfast import clock
from holdfast.events.fields import Health, Layer, resource_entity, volume_entity
from holdfast.findings.finding import Finding
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.volume.attaching.attachments import served_paths
from holdfast.kinds.volume.section import VolumeResource
from holdfast.local import block_device, mounts
from holdfast.local.threads import SharedCall
from holdfast.monitor.core.observation import Subject
from holdfast.monitor.core.stalls import Device, Stalls, activities
from holdfast.monitor.shell.probes.base import (
    PROC,
    Report,
    Unsupported,
    host_subject,
    require_own_kernel,
)
from holdfast.monitor.shell.probes.inspecting import InspectingProbe
from holdfast.monitor.shell.probes.places import Current, RealPaths, volume_path
from holdfast.probes import ProbeName
from holdfast.structs import replace

DEGRADED_AFTER, FAILED_AFTER = 5, 12
"""Intervals. By default the storage is named before the probe `filesystem` fails, at 30 s."""
SYSFS_WITHIN = 10.0
_SYS = Path("/sys")


class HungIoProbe:
    """A hung device degrades the node, and fails what a running group keeps on the device."""

    def __init__(self, node: str, current: Callable[[], Current]) -> None:
        self.subject = host_subject(node, ProbeName.HUNG_IO, Layer.STORAGE)
        self._node, self._current = node, current
        self._interval = current().cluster.monitor.interval
        self._stalls, self._sampled = Stalls(), clock.monotonic()
        self._real = RealPaths()
        self._paths: list[str] = []
        self._layout = SharedCall(lambda: layout(self._paths))
        self._failed: set[Subject] = set()

    async def run(self, report: Report) -> None:
        """Sample for ever."""
        require_own_kernel()
        self._inspecting = InspectingProbe(
            subject=self.subject,
            inspect=lambda: self._inspect(report),
            interval=self._interval,
            deadline=3 * SYSFS_WITHIN,
        )
        try:
            await self._inspecting.run(report)
        except Exception:
            self._end_failures(report, set(), "it can no longer be inspected")
            raise

    async def _inspect(self, report: Report) -> list[Finding]:
        self._sample()
        stalls, after = self._stalls, DEGRADED_AFTER * self._interval
        self._inspecting.interval = self._interval * (1 if stalls.stalled else 2)
        if all(seconds < after for seconds in stalls.stalled.values()):
            self._end_failures(report, set(), "its requests no longer wait")
            return []
        uses = [(subject, await self._resolved(path)) for subject, path in self._uses()]
        self._paths = [path for _, path in uses]
        stack, devices = await self._layout(SYSFS_WITHIN)
        found = {
            name: Finding(
                object=name,
                state=Health.DEGRADED,
                reason=f"{stack[name].label} has completed no request for {seconds:.0f} s, "
                f"while {stalls.waiting(name)} wait",
                measurements={"stalled_seconds": seconds, "waiting": stalls.waiting(name)},
            )
            for name, seconds in stalls.hung(stack, after).items()
        }
        failed = set()
        for user, path in uses:
            if name := stalls.blocking(stack, devices.get(path, ""), FAILED_AFTER * self._interval):
                subject = replace(user, probe=ProbeName.HUNG_IO.of(name))
                seen = subject.seen(Health.FAILED, found[name].reason, found[name].measurements)
                report(replace(seen, object=name))
                failed.add(subject)
        self._end_failures(report, failed, "it no longer blocks a running group")
        return list(found.values())

    def _sample(self) -> None:
        try:
            text = (PROC / "diskstats").read_bytes().decode(errors="replace")
        except OSError as error:
            raise Unsupported(f"/proc/diskstats cannot be read: {error.strerror}") from error
        now = clock.monotonic()
        # While the whole machine was paused, no device could complete a request.
        self._stalls.take(activities(text), min(now - self._sampled, 2 * self._interval))
        self._sampled = now

    async def _resolved(self, path: str) -> str:
        return path if path.startswith("/dev/") else await self._real.of(path)

    def _uses(self) -> Iterator[tuple[Subject, str]]:
        """What the running groups keep on this node's storage, and at which path."""
        cluster, watched = self._current()
        for one in watched:
            group = cluster.groups.get(one.group)
            resource = group.resources.get(one.resource) if group else None
            if isinstance(resource, VolumeResource):
                subject = replace(self.subject, entity=volume_entity(resource.volume))
                path = volume_path(cluster, resource.volume, self._node)
            elif isinstance(resource, FilesystemResource):
                entity = resource_entity(one.group, one.resource)
                subject = replace(self.subject, entity=entity, instance=one.instance)
                path = resource.on_node(self._node).device or ""
                if "=" in path:  # named by label or UUID
                    path = resource.on_node(self._node).mountpoint
            else:
                continue
            if path.startswith("/"):
                yield subject, path

    def _end_failures(self, report: Report, still: set[Subject], why: str) -> None:
        for subject in self._failed - still:
            name = subject.probe.removeprefix(ProbeName.HUNG_IO.prefix)
            report(replace(subject.seen(Health.OK, f"{name}: {why}"), last=True))
        self._failed = still


def layout(paths: Sequence[str]) -> tuple[dict[str, Device], dict[str, str]]:
    """All whole devices, and the one that holds each of the paths. May block."""
    table, ours = mounts.read(), served_paths()
    stack = {}
    for folder in (_SYS / "block").glob("*"):
        name, backing = folder.name, _attribute(folder / "loop/backing_file")
        below = tuple(_whole(one) for one in folder.glob("slaves/*"))
        alias = _attribute(folder / "dm/name")
        holds = (
            # Holdfast's and DRBD's volumes hold writes while their members change.
            not ours.isdisjoint((f"/dev/{name}", backing))
            or name.startswith("drbd")
            or _attribute(folder / "dm/suspended") == "1"
        )
        # A loop device also waits while the file system of its file is frozen, so the disk of that
        # file system is judged instead.
        if holder := backing and _holder(table, backing):
            below, holds = (holder,), True
        stack[name] = Device(below, holds, f"{name} ({alias})" if alias else name)
    return stack, {path: _holder(table, path) for path in paths}


def _holder(table: Sequence[mounts.Mount], path: str) -> str:
    """The whole device that a path names or lies on, or "". Only /dev is looked into."""
    number = block_device.number(path) if path.startswith("/dev/") else ""
    if not number and (mount := mounts.holding(table, path)):
        # btrfs has a number of its own, which is no device's.
        number = block_device.number(mount.source) if mount.type == "btrfs" else mount.device
    folder = _SYS / "dev/block" / number
    return _whole(folder) if number and folder.exists() else ""


def _whole(link: Path) -> str:
    folder = link.resolve()
    return folder.parent.name if (folder / "partition").exists() else folder.name


def _attribute(path: Path) -> str:
    with contextlib.suppress(OSError):
        return path.read_text(errors="replace").strip()
    return ""
