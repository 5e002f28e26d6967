"""What a rehearsal of a group needs, and why a node cannot run one."""

import asyncio
import contextlib
import os
from pathlib import Path

from holdfast import checks
from holdfast.config.addressing import resources_on
from holdfast.config.model import ClusterFile, Resource, VolumeResource
from holdfast.config.ordering import starting_order
from holdfast.config.volumes import ReplicatedVolume
from holdfast.kinds import rehearsing
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.adoptable import unmanaged
from holdfast.kinds.base import ActionFailed
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.folders.section import FoldersResource
from holdfast.kinds.ocf.section import OcfResource
from holdfast.kinds.ocf.times import timed
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local import cgroup, image
from holdfast.recovery.behaviour import is_service
from holdfast.recovery.rehearsal.plan import Cannot
from holdfast.wire.rehearsals import Result

# Recovery also runs without the extra `host`.
lazy from holdfast.kinds.container import clients
lazy from holdfast.kinds.systemd import family
lazy from holdfast.kinds.systemd.manager import booted, manager

LEAST_MEMORY = 256 << 20
BUILD_WITHIN, RUN_WITHIN, EXAMINE_WITHIN = 60.0, 300.0, 45.0
PATIENCE = 30.0
"""Seconds that a start may take beyond its time-out: it has low weights, and cold caches."""
LEAVE_OUT = "leave it out with `rehearse_without`"
_OF_THE_KERNEL = (
    *("nfs-server", "nfs-kernel-server", "nfsserver", "exportfs", "nfsnotify", "drbd"),
    *("target", "rtslib-fb-targetctl", "iscsi", "iSCSITarget", "iSCSILogicalUnit", "ZFS"),
)
"""Units and agents whose service is the host's kernel."""


def resources(cluster: ClusterFile, group: str, node: str) -> dict[str, Resource]:
    """Return the group's resources as they are on the node, in starting order.

    Addresses lose their `routed_by`, because a rehearsal claims nothing at a provider.
    """
    found = resources_on(cluster.groups[group], node)
    found |= {
        name: one.unrouted() for name, one in found.items() if isinstance(one, AddressResource)
    }
    return {name: timed(found[name].on_node(node)) for name in starting_order(found)}


def kind_of(config: Resource) -> str:
    """Its `kind` in the cluster file."""
    return str(config.__struct_config__.tag)


def checks_within(config: Resource) -> float:
    """Seconds for one run of all its checks, each of which may first look up a name."""
    return 5.0 + sum(3 * check.deadline for check in checks.active(config).values())


def time_limit(cluster: ClusterFile, group: str, node: str) -> float:
    """The sum of the limits of all steps, in seconds."""
    found = resources(cluster, group, node).values()
    starts = sum(one.start_timeout + PATIENCE + 4 * checks_within(one) for one in found)
    starts += 4 * PATIENCE * sum(map(is_service, found))  # for the comparison with production
    return 2 * BUILD_WITHIN + starts + RUN_WITHIN + 2 * EXAMINE_WITHIN


def spare_memory() -> int:
    """Bytes that a rehearsal may take: half of what the node has available."""
    lines = Path("/proc/meminfo").read_text().splitlines()
    return next(int(one.split()[1]) for one in lines if one.startswith("MemAvailable:")) * 512


async def refusal(cluster: ClusterFile, group: str, node: str) -> Result | None:
    """The result if the node cannot rehearse the group; None if nothing speaks against it."""
    try:
        sections = resources(cluster, group, node)
        for name, config in sections.items():
            if found := _unfit(cluster, config):
                raise Cannot(f"{name}: {found[0]}", found[1])
        _require_of_node()
        for name, config in sections.items():
            if found := await _unfit_here(config):
                raise Cannot(f"{name}: {found[0]}", found[1])
    except Cannot as error:
        return Result(outcome="cannot", reason=str(error), cure=error.cure)
    return None


def _require_of_node() -> None:
    if image.host_root() or image.HOST_PROGRAMS.is_dir():
        raise Cannot(
            "recovery runs in a container, and the sandbox needs Holdfast's Python among the"
            " node's own files",
            "try the standby with `holdfast switchover`, or deploy this node with systemd",
        )
    if os.geteuid():
        raise Cannot("only root can build the sandbox", "run recovery as root")
    if (top := cgroup.top()) is None or not os.access(top, os.W_OK):
        raise Cannot(
            "cgroup v2 is not mounted, or is read-only",
            "boot this node with systemd.unified_cgroup_hierarchy=1",
        )
    if (spare := spare_memory()) < LEAST_MEMORY:
        raise Cannot(
            f"this node has {spare >> 19} MiB of memory available, and needs {LEAST_MEMORY >> 19}",
            "free memory, or rehearse on another node",
        )


def _unfit(cluster: ClusterFile, config: Resource) -> tuple[str, str] | None:
    """The reason and the cure, from the cluster file alone. Pure."""
    really = "try the standby with `holdfast switchover`"
    if unmanaged(config):
        return "it has `managed = false`, so Holdfast never starts it", LEAVE_OUT
    match config:
        case VolumeResource() if not isinstance(cluster.volumes[config.volume], ReplicatedVolume):
            return "only a replicated volume has a throw-away view", really
        case FilesystemResource() if config.device and config.type != "bind":
            return "a disk or an export has no throw-away view", really
        case FilesystemResource() if "/dev/" in (config.options or ""):
            return "its `options` name another device, which has no throw-away view", really
        case FoldersResource() if config.moving_from:
            return "its data is being moved", "finish `holdfast protect --move-data`"
        case OcfResource() if config.program.name in _OF_THE_KERNEL or any(
            one.type != "address" for one in config.claims()
        ):
            return "its agent acts on the host's devices, kernel or daemons", LEAVE_OUT
        case SystemdResource() if (
            config.name.endswith((".mount", ".swap"))
            or config.name.rpartition(".")[0] in _OF_THE_KERNEL
        ):
            return "its unit acts on the host's devices or kernel", LEAVE_OUT
    return None


async def _unfit_here(config: Resource) -> tuple[str, str] | None:
    try:
        if module := await asyncio.to_thread(rehearsing.outside, kind_of(config)):
            return (why, "") if (why := await module.refusal(config)) else None
        return await _unfit_unit(config.name) if isinstance(config, SystemdResource) else None
    except ImportError as error:
        return f"the Python package {error.name} is missing", "pip install 'holdfast[host]'"


async def _unfit_unit(name: str) -> tuple[str, str] | None:
    if not booted():
        return "systemd does not run this machine", LEAVE_OUT
    with contextlib.suppress(ActionFailed):  # the start inside tells what is wrong
        async with manager() as systemd:
            units = await family.read(systemd, name)
        if any(any(clients.parse(argv, "/")) for one in units for argv in one.commands):
            return "its unit runs containers", 'protect those with `kind = "container"`'
    return None
