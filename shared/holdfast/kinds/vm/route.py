"""Between which addresses, and with which certificates, a guest migrates."""

from pathlib import Path
from typing import NamedTuple

from holdfast.config.model import ClusterFile, VolumeResource
from holdfast.config.volume_check import address_of
from holdfast.config.volumes import ReplicatedVolume
from holdfast.kinds.base import Unable


class Route(NamedTuple):
    """As one of the two nodes sees it. The target listens at `port` of its own address."""

    secrets: Path
    own_address: str
    peer_address: str
    port: int


def find(cluster: ClusterFile, group: str, node: str, peer: str, secrets: Path) -> Route:
    """Raises Unable unless the cluster file and the keys allow a migration between the two."""
    config = cluster.groups.get(group)
    # The source gets the target's libvirt, so an order alone must not choose who that is.
    if config is None or not config.migrates_live():
        raise Unable(f"{group} has no `live_migration = true` in the cluster file of {node}")
    if node == peer or not {node, peer} <= set(config.nodes):
        raise Unable(f"{node} and {peer} are not two of the `nodes` of {group}")
    if why := without_tls(node, secrets):
        raise Unable(why)
    own, other = (_address(cluster, group, one) for one in (node, peer))
    return Route(secrets, own, other, cluster.cluster.port_of_migrations())


def without_tls(node: str, secrets: Path) -> str:
    """Why the node can take part in no migration; "" if it has the cluster's certificates."""
    if (secrets / "ca.pem").exists():
        return ""
    cure = "set it up with `holdfast init --tls`, or move the group with `--offline`"
    return f"a live migration needs the cluster's TLS, which {node} lacks: {cure}"


def _address(cluster: ClusterFile, group: str, node: str) -> str:
    """In the network of the group's replication, which is the one meant for much data."""
    for resource in cluster.groups[group].resources.values():
        if isinstance(resource, VolumeResource):
            volume = cluster.volumes[resource.volume]
            if isinstance(volume, ReplicatedVolume) and node in volume.members:
                return address_of(cluster, node, volume.members[node])
    return cluster.nodes[node].address
