"""The configuration of one group on this node, in the form that the core needs."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal

from holdfast.config import moving, ordering
from holdfast.config.addressing import resources_on
from holdfast.config.comparison import same
from holdfast.config.model import (
    ClusterFile,
    Followed,
    ProcessCheck,
    Resource,
    Thresholds,
    VolumeResource,
)
from holdfast.config.volume_check import devices
from holdfast.config.volumes import DrbdVolume, NasVolume, ReplicatedVolume
from holdfast.structs import replace

OVERTIME = 6.0
"""What a stop may take beyond its timeout: killing, and being sure."""
ARRIVAL_STEP = 60.0
"""Seconds in which a resource must be ready for a migrated guest, or rid of one."""

_TO_ANOTHER_SITE = 90.0
"""Seconds for a release that sends a distant copy its last writes."""


@dataclass(frozen=True, slots=True)
class GroupPlan:
    """One group: its resources in starting order, each after those it names in `after`."""

    group: str
    node: str
    boot: str
    resources: dict[str, Resource]
    retired: frozenset[str] = frozenset()
    """Those of `resources` that the file has run here no more, and that may run here still: they
    are stopped with the group, held by the lease, and never started."""
    former: dict[str, Resource] = field(default_factory=dict)
    """As what those of `resources` may run still that the file has otherwise by now, where that
    is another way to stop them."""
    disks: Mapping[str, str] = field(default_factory=dict)
    """By name, volumes that every node has as a disk."""
    shares_machine: bool = False
    """The node has a loopback address: the others run on the same machine."""
    report_only: frozenset[str] = frozenset()
    """The causes for which nothing is restarted."""
    restart_after: float = Thresholds().slowness_lasts()
    """Seconds for which checks may fail before no other cause withholds a restart."""
    neighbour_move_after: float = Thresholds().neighbour_lasts()
    moving: tuple[str, ...] | None = None
    """The folders that follow the group; None if it has no other node."""
    storage: tuple[str, ...] = ()
    """The paths whose progress tells slow storage from storage that hangs."""
    slow_disk_restart_after: float = Thresholds().slow_disk_lasts()
    may_use: tuple[str, ...] = ()
    """The groups whose data it may use: those that it requires, or runs together with."""
    follows: Followed | None = None

    @property
    def startable(self) -> tuple[str, ...]:
        """What a start of the group starts, in starting order."""
        return tuple(name for name in self.resources if name not in self.retired)

    @property
    def names(self) -> tuple[str, ...]:
        """Resources in starting order; stopping is the reverse."""
        return tuple(self.resources)

    @property
    def sees_only_its_own(self) -> bool:
        """Whether what runs of the group on this machine cannot be another node's."""
        return not self.shares_machine or self.moving is None

    @property
    def live_guest(self) -> str | None:
        """The guest that migrates live, if the group has one."""
        return next((n for n in self.startable if self.resources[n].migrates_live()), None)

    @property
    def receiving(self) -> tuple[str, ...]:
        """The resources that are prepared for an arrival: the live guest, after its volumes."""
        names, guest = self.startable, self.live_guest
        return names[: names.index(guest) + 1] if guest else ()

    @property
    def discarding(self) -> tuple[str, ...]:
        """The resources that may hold a part of an arrival, by any cluster file: guests first."""
        guests = [name for name, one in self.resources.items() if one.is_guest]
        volumes = [name for name, one in self.resources.items() if isinstance(one, VolumeResource)]
        return (*guests, *reversed(volumes))

    @property
    def leaves_within(self) -> float:
        """Seconds that the live guest has to migrate from a machine that goes down."""
        return self.resources[guest].stop_timeout if (guest := self.live_guest) else 0.0

    def takes(self, action: Literal["start", "stop", "receive", "discard"]) -> float:
        """Seconds that an order may take if all of it is slow; a start stops what is left first."""
        stops = sum(config.stop_timeout + OVERTIME for config in self.resources.values())
        if action == "stop":
            return stops
        if action != "start":
            return 2 * (ARRIVAL_STEP + OVERTIME) * len(self.receiving)
        started = [self.resources[name] for name in self.startable]
        checks = sum(
            check.deadline * check.failures
            for config in started
            for check in config.checks
            if not isinstance(check, ProcessCheck)
        )
        return stops + sum(config.start_timeout for config in started) + checks

    def with_dependents(self, resource: str) -> tuple[str, ...]:
        """The resource and all that, directly or not, were started after it; starting order."""
        return ordering.with_dependents(self.resources, resource)

    def guest_of(self, resource: str) -> str | None:
        """The guest in which the resource runs; None if it runs on the host."""
        return ordering.guest_of(self.resources, resource) if resource in self.resources else None


def plans(cluster: ClusterFile, node: str, boot: str) -> dict[str, GroupPlan]:
    """The plan of every group that may run on `node`."""
    disks = devices(cluster)
    return {
        name: GroupPlan(
            group=name,
            node=node,
            boot=boot,
            resources=_ordered(
                {key: _timed(cluster, one) for key, one in resources_on(group, node).items()}
            ),
            disks=disks,
            shares_machine=cluster.nodes[node].address.startswith(("127.", "localhost", "::1")),
            report_only=frozenset(cluster.monitor.causes_to_report()),
            restart_after=cluster.monitor.slowness_lasts(),
            neighbour_move_after=cluster.monitor.neighbour_lasts(),
            moving=tuple(moving.folders(cluster, name, node)) if len(group.nodes) > 1 else None,
            storage=tuple(moving.storage(cluster, name, node)),
            slow_disk_restart_after=cluster.monitor.slow_disk_lasts(),
            may_use=(*group.requires, *group.together_with),
            follows=group.follows or None,
        )
        for name, group in cluster.groups.items()
        if node in group.nodes
    }


def with_retired(plan: GroupPlan, left: Mapping[str, Resource]) -> GroupPlan:
    """The plan, and what may be left of an earlier one. `left` is in starting order."""
    retired = {name: config for name, config in left.items() if name not in plan.resources}
    return GroupPlan(
        group=plan.group,
        node=plan.node,
        boot=plan.boot,
        resources=_ordered({**retired, **plan.resources}),
        retired=frozenset(retired),
        former={
            name: config
            for name, config in left.items()
            if name in plan.resources and not same(config.ending(), plan.resources[name].ending())
        },
        disks=plan.disks,
        shares_machine=plan.shares_machine,
        report_only=plan.report_only,
        restart_after=plan.restart_after,
        neighbour_move_after=plan.neighbour_move_after,
        moving=plan.moving,
        storage=plan.storage,
        slow_disk_restart_after=plan.slow_disk_restart_after,
        may_use=plan.may_use,
        follows=plan.follows,
    )


def _timed(cluster: ClusterFile, resource: Resource) -> Resource:
    """A volume gets at least the time that its driver may need."""
    volume = cluster.volumes.get(resource.volume) if isinstance(resource, VolumeResource) else None
    if isinstance(volume, ReplicatedVolume) and volume.members.keys() & cluster.distant():
        return replace(resource, stop_timeout=max(resource.stop_timeout, _TO_ANOTHER_SITE))
    if not isinstance(volume, DrbdVolume | NasVolume):
        return resource
    return replace(
        resource,
        start_timeout=max(resource.start_timeout, volume.takes),
        stop_timeout=max(resource.stop_timeout, volume.takes),
    )


def _ordered(resources: dict[str, Resource]) -> dict[str, Resource]:
    return {name: resources[name] for name in ordering.starting_order(resources)}
