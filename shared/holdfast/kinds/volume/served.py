"""Where a node finds its volumes: at the socket of a data path, or as a disk that it has."""

from pathlib import Path

from holdfast.config.model import ClusterFile
from holdfast.config.volume_check import devices
from holdfast.config.volumes import ReplicatedVolume

NBD = "nbd.sock"


def socket(config: ReplicatedVolume, node: str, folder: Path) -> Path:
    """Of one volume; `folder` is the one that the storage service has for it."""
    given = config.members[node].socket
    return Path(given) if given else folder / NBD


def sockets(cluster: ClusterFile, node: str, state: Path) -> dict[str, str]:
    """Of all volumes that the node has as disks, by name; `state` is the node's folder."""
    return devices(cluster) | {
        name: str(socket(volume, node, state / "storage_replication" / name))
        for name, volume in cluster.volumes.items()
        if isinstance(volume, ReplicatedVolume) and node in volume.members
    }
