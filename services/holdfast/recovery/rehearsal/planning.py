"""Makes the plan of a sandbox from the cluster file."""

import os
from collections.abc import Iterable
from pathlib import Path

import msgspec

from holdfast.config import moving
from holdfast.config.check import secret_files
from holdfast.config.model import ClusterFile, CommandResource, Resource
from holdfast.config.volumes import ReplicatedVolume
from holdfast.kinds.address import routing
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.filesystem import task
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.folders.section import FoldersResource
from holdfast.kinds.ocf.section import OcfResource
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.kinds.volume import served
from holdfast.local.paths import COPIES
from holdfast.recovery.rehearsal import needs
from holdfast.recovery.rehearsal.plan import Mounted, Plan
from holdfast.wire.views import View

MOST_ROOM = 1 << 30
_CLAIM_THEIR_MOUNTS = (
    *("address", "volume", "filesystem", "folders"),
    *("container", "vm", "guest_service"),
)
_OF_THE_INSTALLATION = ("/etc/holdfast/secrets", "/etc/holdfast/bus", "/var/lib/holdfast-bus")


def plan(
    id: str,
    cluster: ClusterFile,
    group: str,
    node: str,
    views: Iterable[View],
    hidden: Iterable[Path],
    state: Path,
) -> Plan:
    """`state`: the node's state folder."""
    resources = needs.resources(cluster, group, node)
    mounts = [one for name, config in resources.items() if (one := _mounted(name, config))]
    attached = {one.filesystem.volume for one in mounts if one.filesystem}
    by_volume, sockets = {one.volume: one for one in views}, served.sockets(cluster, node, state)
    local = [name for name, one in cluster.groups.items() if node in one.nodes]
    others = [
        one for name in local if name != group for one in cluster.groups[name].resources.values()
    ]
    return Plan(
        id=id,
        # Commands often call systemctl.
        systemd=Path("/run/systemd/system").is_dir()
        and any(
            isinstance(one, SystemdResource | CommandResource | OcfResource)
            for one in resources.values()
        ),
        room=min(MOST_ROOM, needs.spare_memory() // 2),
        mounts=mounts,
        views=by_volume,
        sockets={name: os.path.abspath(sockets[name]) for name in by_volume.keys() - attached},
        hidden=sorted(
            os.path.abspath(one) for one in [*map(str, hidden), *_private(cluster, node)]
        ),
        claimed=[point for name in local for point in moving.folders(cluster, name, node)],
        scripted=any(needs.kind_of(one) not in _CLAIM_THEIR_MOUNTS for one in others),
        interfaces=[
            one.interface
            for one in resources.values()
            if isinstance(one, AddressResource) and one.interface
        ],
    )


def _mounted(name: str, config: Resource) -> Mounted | None:
    if isinstance(config, FilesystemResource):
        text = config.commands().environment[task.TASK]
        return Mounted(name, filesystem=msgspec.json.decode(text, type=task.Task))
    return Mounted(name, folders=config.task()) if isinstance(config, FoldersResource) else None


def _private(cluster: ClusterFile, node: str) -> list[str]:
    """The keys of the bus, the fence devices and the clouds, and the node's copies of volumes."""
    fences = [file for _, file in secret_files(cluster)]
    sections = (one for group in cluster.groups.values() for one in group.resources.values())
    routed = (one.routed_by for one in sections if isinstance(one, AddressResource))
    providers = [routing.options(command).get("secret_file") for command in routed if command]
    copies = [
        one.members[node].path
        for one in cluster.volumes.values()
        if isinstance(one, ReplicatedVolume) and node in one.members
    ]
    return [*_OF_THE_INSTALLATION, COPIES, *fences, *filter(None, providers), *copies]
