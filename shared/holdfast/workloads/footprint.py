"""A resource's footprint: the things in the kernel that must be gone before it counts as stopped.

Every part is named so that a later thing with the same number is not mistaken for it.
"""

from collections.abc import Iterable
from pathlib import Path
from typing import Protocol, runtime_checkable

import msgspec

from holdfast.kinds.base import ResourceState
from holdfast.local.cgroup import Cgroup
from holdfast.structs import replace
from holdfast.workloads import logins, processes
from holdfast.workloads.processes import Process, Workload


class Mounted(msgspec.Struct, frozen=True):
    """One mount, by the kernel's mount id and its file system's `major:minor`."""

    id: int
    device: str
    point: str


class Device(msgspec.Struct, frozen=True):
    """One block device, by `major:minor` and the kernel's sequence number of its medium."""

    number: str
    sequence: str
    exclusive: bool = False
    """The resource mounted the device, so any exclusive holder is that file system."""


class Footprint(msgspec.Struct, frozen=True, kw_only=True):
    """Footprints combine as sets do, with `|` and `-`."""

    cgroups: frozenset[str] = frozenset()
    """Paths of control groups. They need not exist yet."""
    processes: frozenset[Process] = frozenset()
    logins: frozenset[str] = frozenset()
    """Tags of login sessions: see `holdfast.workloads.logins`."""
    mounts: frozenset[Mounted] = frozenset()
    devices: frozenset[Device] = frozenset()
    addresses: frozenset[str] = frozenset()

    def __or__(self, other: Footprint) -> Footprint:
        names = self.__struct_fields__
        return Footprint(**{name: getattr(self, name) | getattr(other, name) for name in names})

    def __sub__(self, other: Footprint) -> Footprint:
        names = self.__struct_fields__
        return Footprint(**{name: getattr(self, name) - getattr(other, name) for name in names})

    def only_processes(self) -> Footprint:
        """The parts that hold processes."""
        return Footprint(cgroups=self.cgroups, processes=self.processes, logins=self.logins)

    def workload(self) -> Workload:
        """The processes, for signalling and waiting. Never hangs."""
        groups = [Cgroup(Path(path)) for path in self.cgroups] + logins.cgroups(self.logins)
        # A slice or scope that holds Holdfast itself is nothing that a resource started.
        groups = [group for group in groups if not group.holds_us()]
        return Workload(None, "", kin=self.processes, others=tuple(groups))

    def populated(self) -> bool:
        """Whether any of its processes lives. Never hangs."""
        in_groups = any(group.populated() for group in self.workload().cgroups)
        return in_groups or any(map(processes.alive, self.processes))

    def followed(self) -> Footprint:
        """With descendants that left its control groups; without what has ended or is empty."""
        workload = self.workload()
        found = processes.related(workload, processes.family(workload))
        inside = {pid for group in workload.cgroups for pid in group.pids()}
        outside = {one for one in found if one.pid not in inside and processes.alive(one)}
        in_use = {path for path in self.cgroups if Cgroup(Path(path)).populated()}
        return replace(self, cgroups=frozenset(in_use), processes=frozenset(outside))


@runtime_checkable
class Traceable(Protocol):
    """A kind that can name more of its footprint than the addresses and mounts that it claims."""

    async def footprint(self, known: ResourceState) -> Footprint:
        """What belongs to the resource now, or will when it starts. Raises ActionFailed."""
        ...


def of_cgroups(groups: Iterable[Cgroup]) -> Footprint:
    """The footprint of whatever is in these control groups."""
    return Footprint(cgroups=frozenset(str(group.path) for group in groups))


def of_programs(group: Cgroup, log: Path, held: Workload | None) -> Footprint:
    """The footprint of programs that Holdfast runs; `held` by the dead man's switch."""
    kin = {held.leader, *held.kin} if held else set()
    return of_cgroups([group]) | Footprint(
        processes=frozenset(one for one in kin if one is not None),
        logins=frozenset([logins.of_log(log)]),
    )
