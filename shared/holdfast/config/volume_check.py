"""Checks of the volumes in a cluster file, in general and for each driver. Pure."""

import re
from collections.abc import Iterator

from holdfast.config.model import ClusterFile, VolumeResource
from holdfast.config.problem import Problem, did_you_mean
from holdfast.config.volumes import (
    MAX_SIZE,
    MIN_VERIFY_EVERY,
    NBD_CLIENT,
    NFS_RECOVERY,
    CopiedVolume,
    DirectoryVolume,
    DrbdMember,
    DrbdVolume,
    NasVolume,
    ReplicatedVolume,
    SanVolume,
    VolumeMember,
    size_in_bytes,
)
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.section import Fault
from holdfast.parsing import durations, sizes

_SET_BY = {
    **dict.fromkeys(("timeo", "retrans", "retry", "bg"), "timeout"),
    **dict.fromkeys(("vers", "nfsvers"), "version"),
    "port": "port",
}
"""Mount options that follow from a key."""
_NUMBERED = re.compile(r"/dev/(sd|vd|xvd|nvme|dm-|md\d|loop|mmcblk)")
_HOLDER = re.compile(rf"reader|operator|({NBD_CLIENT}|operator@)[\w.-]+", re.ASCII)
"""The names of the certificates that belong to no place."""


def driver_problems(cluster: ClusterFile) -> Iterator[Problem]:
    """Of each by itself, and what two of them have in common."""
    taken: dict[tuple[str, str, str], str] = {}
    for name, volume in cluster.volumes.items():
        if isinstance(volume, DrbdVolume):
            faults = list(_drbd(volume))
            own = {"device": volume.device, "resource": volume.resource or name}
            nodes = list(volume.members)
        elif isinstance(volume, NasVolume):
            faults = list(_nas(volume))
            own = {"export": volume.export.rstrip("/"), "path": volume.path.rstrip("/")}
            nodes = list(cluster.nodes)
        else:
            continue
        for key, value in own.items():
            if others := {taken.setdefault((node, key, value), name) for node in nodes} - {name}:
                problem = f"{value} also belongs to volume `{min(others)}`"
                faults.append(Fault(key, problem, "give each its own"))
        for fault in faults:
            yield Problem(key=f"volumes.{name}.{fault.key}", problem=fault.problem, cure=fault.cure)


def new_problems(cluster: ClusterFile) -> Iterator[Problem]:
    """What is refused in a file that is put to use, but not in one that a cluster runs with."""
    for name, volume in cluster.volumes.items():
        if isinstance(volume, DrbdVolume) and (volume.resource or name) == "all":
            yield Problem(
                key=f"volumes.{name}{'.resource' if volume.resource else ''}",
                problem="drbdadm takes the name `all` for every resource of the host",
                cure="choose another name",
            )
        if isinstance(volume, ReplicatedVolume) and size_in_bytes(volume.size) > MAX_SIZE:
            yield Problem(
                key=f"volumes.{name}.size",
                problem=f"a replicated volume has at most {sizes.spelled(MAX_SIZE)}",
                cure="divide the data among several volumes, or use the driver `drbd` or `san`",
            )


def _drbd(volume: DrbdVolume) -> Iterator[Fault]:
    if not re.fullmatch(r"/dev/drbd(0|[1-9][0-9]{0,5})", volume.device):
        cure = "name it by its number, as in `/dev/drbd0`"
        yield Fault("device", f"{volume.device} is not a DRBD device", cure)
    if volume.accept_loss and volume.protocol != "A":
        yield Fault("accept_loss", "it is for protocol A", "remove it")
    for node, member in volume.members.items():
        key = f"members.{node}"
        if volume.resource is not None:
            if member.path or member.port or member.address:
                problem = f"DRBD's own file sets the location of {volume.resource}"
                yield Fault(key, problem, f"write `{key} = {{}}`, or remove `resource`")
        elif member.path is None or member.port is None:
            cure = "give both, or name a `resource` that /etc/drbd.d has already"
            yield Fault(key, "`path` or `port` is missing", cure)
        elif not (member.path.startswith("/dev/") and member.path.isprintable()):
            cure = "name a disk, a partition or an LVM volume"
            yield Fault(f"{key}.path", f"{member.path} is not a block device", cure)


def _nas(volume: NasVolume) -> Iterator[Fault]:
    if not re.fullmatch(r"(\w[\w.-]*|\[[0-9A-Fa-f:.]+\]):/(?!/).*", volume.export):
        cure = "write `server:/path`, with an IPv6 address in brackets"
        yield Fault("export", f"`{volume.export}` is no export", cure)
    if volume.version not in (3, 4, 4.1, 4.2):
        yield Fault("version", f"there is no NFS {volume.version:g}", "write 3, 4, 4.1 or 4.2")
    if volume.path.startswith("/"):
        for fault in FilesystemResource(mountpoint=volume.path, device=volume.export).faults():
            yield Fault("path", fault.problem, fault.cure)
    options = (volume.options or "").split(",")
    if "hard" in options and (soft := NFS_RECOVERY.intersection(options) - {"hard"}):
        yield Fault("options", f"`hard` contradicts `{min(soft)}`", "remove one of them")
    for option in options:
        if key := _SET_BY.get(option.partition("=")[0]):
            yield Fault("options", f"`{option}` contradicts `{key}`", f"remove it, and set `{key}`")


def replicated(cluster: ClusterFile) -> dict[str, ReplicatedVolume]:
    """The volumes whose driver is `replicated`, by name."""
    return {
        name: volume
        for name, volume in cluster.volumes.items()
        if isinstance(volume, ReplicatedVolume)
    }


def copied(cluster: ClusterFile) -> dict[str, CopiedVolume]:
    """The volumes of which nodes keep copies, by Holdfast or by DRBD."""
    return {name: one for name, one in cluster.volumes.items() if isinstance(one, CopiedVolume)}


def devices(cluster: ClusterFile) -> dict[str, str]:
    """The volumes that are block devices of the nodes by themselves."""
    volumes = cluster.volumes.items()
    return {name: one.device for name, one in volumes if isinstance(one, SanVolume | DrbdVolume)}


def mounting(cluster: ClusterFile, volume: str) -> FilesystemResource | None:
    """The resource that mounts a volume, if there is one."""
    resources = (one for group in cluster.groups.values() for one in group.resources.values())
    found = (one for one in resources if isinstance(one, FilesystemResource))
    return next((one for one in found if one.volume == volume), None)


def volumes_of(cluster: ClusterFile, group: str) -> list[str]:
    """A group's volumes of all drivers, sorted; none if there is no such group."""
    resources = cluster.groups[group].resources.values() if group in cluster.groups else ()
    return sorted({one.volume for one in resources if isinstance(one, VolumeResource)})


def group_meant(cluster: ClusterFile, name: str) -> str:
    """The group of this name, else the one that has a volume of this name; empty: neither."""
    if name in cluster.groups:
        return name
    return next((group for group in cluster.groups if name in volumes_of(cluster, group)), "")


def reached_by(cluster: ClusterFile, volume: str) -> set[str]:
    """The nodes that may run a group with it."""
    return {
        node
        for group in cluster.groups.values()
        if any(
            isinstance(r, VolumeResource) and r.volume == volume for r in group.resources.values()
        )
        for node in group.nodes
    }


def paths(cluster: ClusterFile) -> Iterator[tuple[str, str]]:
    """Every path that a volume names, by its key."""
    for name, volume in cluster.volumes.items():
        key = f"volumes.{name}"
        if isinstance(volume, ReplicatedVolume):
            for node, member in volume.members.items():
                yield f"{key}.members.{node}.path", member.path
                if member.socket is not None:
                    yield f"{key}.members.{node}.socket", member.socket
        elif isinstance(volume, DrbdVolume):
            for node, copy in volume.members.items():
                if copy.path is not None:
                    yield f"{key}.members.{node}.path", copy.path
        elif isinstance(volume, SanVolume):
            yield f"{key}.device", volume.device
        else:
            yield f"{key}.path", volume.path


def problems(cluster: ClusterFile) -> Iterator[Problem]:
    """Members that are no nodes, places taken twice, groups that could go where no copy is."""
    taken = _ports_of_the_bus(cluster)
    for name, volume in copied(cluster).items():
        key = f"volumes.{name}"
        for node, member in volume.members.items():
            where = f"{key}.members.{node}"
            if node not in cluster.nodes:
                cure = did_you_mean(node, cluster.nodes)
                yield Problem(key=where, problem=f"`{node}` is not a node", cure=cure)
            elif member.network not in cluster.network_names():
                cure = did_you_mean(member.network, cluster.network_names())
                problem = f"there is no network `{member.network}`"
                yield Problem(key=f"{where}.network", problem=problem, cure=cure)
            else:
                yield from _taken(cluster, node, member, where, taken)
        if isinstance(volume, ReplicatedVolume) and volume.mode == "sync" and volume.max_lag:
            yield Problem(
                key=f"{key}.max_lag",
                problem="a sync volume has no lag",
                cure='remove it, or set `mode = "async"`',
            )
    yield from _disks(cluster)
    yield from driver_problems(cluster)
    yield from _groups(cluster)
    yield from _mounted(cluster)
    yield from _clients(cluster)
    yield from _comparisons(cluster)
    yield from _distant(cluster)


def _distant(cluster: ClusterFile) -> Iterator[Problem]:
    distant = cluster.distant()
    for node in (one for one in distant if one in cluster.cluster.all_voters()):
        cure = "give its vote to a place at the main site: `holdfast voters set`"
        yield Problem(key=f"nodes.{node}.distant", problem="such a host has no vote", cure=cure)
    for name, volume in replicated(cluster).items():
        if volume.mode == "async" and volume.members.keys() & distant:
            problem = "a volume with a distant copy is synchronous within the main site"
            cure = "remove `mode` and `max_lag`: the distant copy is always asynchronous"
            yield Problem(key=f"volumes.{name}.mode", problem=problem, cure=cure)
    for name, group in cluster.groups.items():
        for key, resource in group.resources.items():
            others = resource.address_on or {} if isinstance(resource, AddressResource) else {}
            for node in others.keys() - group.nodes:
                yield Problem(
                    key=f"groups.{name}.resources.{key}.address_on.{node}",
                    problem=f"`{node}` is not among the group's `nodes`",
                    cure=did_you_mean(node, group.nodes),
                )


def _comparisons(cluster: ClusterFile) -> Iterator[Problem]:
    """Rates of a resync that contradict each other, and verifies that would hardly pause."""
    for name, volume in replicated(cluster).items():
        low, high = volume.resync_min_rate, volume.resync_max_rate
        if low and high and size_in_bytes(low) > size_in_bytes(high):
            yield Problem(
                key=f"volumes.{name}.resync_min_rate",
                problem=f"{low} a second is more than `resync_max_rate`, {high}",
                cure="lower it, or raise `resync_max_rate`",
            )
        if volume.verify_every and volume.verify_every < MIN_VERIFY_EVERY:
            yield Problem(
                key=f"volumes.{name}.verify_every",
                problem="too short: each verify reads every copy in full",
                cure=f'give at least {durations.spelled(MIN_VERIFY_EVERY)}, or `"never"`',
            )


def _clients(cluster: ClusterFile) -> Iterator[Problem]:
    """Entries of `nbd_clients` that no certificate of the cluster can bear."""
    for name, volume in replicated(cluster).items():
        for client in volume.nbd_clients or []:
            if client not in cluster.places() and not _HOLDER.fullmatch(client):
                yield Problem(
                    key=f"volumes.{name}.nbd_clients",
                    problem=f"{client!r} is no place, and no other certificate has such a name",
                    cure=f'write "{NBD_CLIENT}NAME", and make its certificate with '
                    "`holdfast volume clients add NAME`",
                )


def _disks(cluster: ClusterFile) -> Iterator[Problem]:
    """Disks of `san` that are none, or may be another one tomorrow."""
    for name, volume in cluster.volumes.items():
        if not isinstance(volume, SanVolume):
            continue
        key = f"volumes.{name}.device"
        cure = "name it by its link in /dev/disk/by-id, the same on every node"
        if not volume.device.startswith("/dev/"):
            yield Problem(key=key, problem=f"{volume.device} is no disk", cure=cure)
        if _NUMBERED.match(volume.device):
            problem = f"{volume.device} may be another disk after the next boot"
            yield Problem(key=key, problem=problem, cure=cure)


def weaknesses(cluster: ClusterFile) -> Iterator[str]:
    """Devices by names that the kernel gives out anew at each start of the host."""
    for key, path in paths(cluster):
        if _NUMBERED.match(path) and not key.endswith(".device"):
            yield (
                f"{key}: {path} may be another disk after the next boot, and is refused then: "
                "name it by a link in /dev/disk/by-id"
            )


def _ports_of_the_bus(cluster: ClusterFile) -> dict[tuple[str, object], str]:
    return {
        (address, getattr(node.bus, field)): f"nodes.{name}.bus.{field}"
        for name, node in cluster.nodes.items()
        for field in ("client_port", "route_port")
        for address in node.all_addresses()
    }


def address_of(cluster: ClusterFile, node: str, member: VolumeMember | DrbdMember) -> str:
    """Where the others reach a copy."""
    return member.address or cluster.nodes[node].address_in(member.network)


def _taken(
    cluster: ClusterFile,
    node: str,
    member: VolumeMember | DrbdMember,
    where: str,
    taken: dict[tuple[str, object], str],
) -> Iterator[Problem]:
    """A port, file or socket of a node has one user."""
    address = address_of(cluster, node, member)
    wanted: dict[str, tuple[str, object]] = {
        "port": (address, member.port),
        "path": (node, member.path),
    }
    if isinstance(member, VolumeMember):
        wanted |= {"nbd_port": (address, member.nbd_port), "socket": (node, member.socket)}
    for field, place in wanted.items():
        other = taken.setdefault(place, f"{where}.{field}")
        if place[1] is not None and other != f"{where}.{field}":
            problem = f"{place[1]} of {node} is also `{other}`"
            cure = "give each its own"
            yield Problem(key=f"{where}.{field}", problem=problem, cure=cure)


def _mounted(cluster: ClusterFile) -> Iterator[Problem]:
    """File systems of volumes that nobody serves there."""
    for group_name, group in cluster.groups.items():
        served = {r.volume for r in group.resources.values() if isinstance(r, VolumeResource)}
        for name, resource in group.resources.items():
            if not isinstance(resource, FilesystemResource):
                continue
            where = f"groups.{group_name}.resources.{name}"
            wanted = resource.volume
            if wanted is not None and wanted not in cluster.volumes:
                cure = did_you_mean(wanted, cluster.volumes)
                problem = f"there is no volume `{wanted}`"
                yield Problem(key=f"{where}.volume", problem=problem, cure=cure)
            elif wanted and isinstance(cluster.volumes[wanted], DirectoryVolume | NasVolume):
                cure = "use the folder itself: the volume's `path`"
                problem = f"volume `{wanted}` is a folder, not a disk"
                yield Problem(key=f"{where}.volume", problem=problem, cure=cure)
            elif wanted is not None and wanted not in served:
                cure = f'add a resource with `kind = "volume"` and `volume = "{wanted}"` before it'
                problem = f"no resource of this group serves volume `{wanted}`"
                yield Problem(key=f"{where}.volume", problem=problem, cure=cure)


def _groups(cluster: ClusterFile) -> Iterator[Problem]:
    volumes = copied(cluster)
    for name, group in cluster.groups.items():
        for resource_name, resource in group.resources.items():
            if not isinstance(resource, VolumeResource) or resource.volume not in volumes:
                continue
            members = volumes[resource.volume].members
            for index, node in enumerate(group.nodes):
                if node in cluster.nodes and node not in members:
                    yield Problem(
                        key=f"groups.{name}.nodes[{index}]",
                        problem=f"`{node}` has no copy of volume `{resource.volume}`, which "
                        f"`{resource_name}` needs",
                        cure=f"add `[volumes.{resource.volume}.members.{node}]`, or remove the "
                        "node from the group",
                    )
