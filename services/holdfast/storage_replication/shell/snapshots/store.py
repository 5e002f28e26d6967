"""Where a node keeps snapshots: beside its copies, which is where it has room for volumes."""

from pathlib import Path

from holdfast.config.model import ClusterFile
from holdfast.config.volumes import ReplicatedVolume
from holdfast.local.paths import COPIES

FOLDER = "holdfast-snapshots"


def home(cluster: ClusterFile, node: str, volume: str) -> Path:
    """The folder for new snapshots whose first volume is this one, which has a copy on `node`."""
    config = cluster.volumes[volume]
    assert isinstance(config, ReplicatedVolume)
    copy = Path(config.members[node].path)
    beside = Path(COPIES) if Path("/dev") in copy.parents else copy.parent
    return beside / FOLDER / node


def homes(cluster: ClusterFile, node: str) -> list[Path]:
    """Every folder that may hold snapshots of the node."""
    return sorted(
        {
            home(cluster, node, name)
            for name, config in cluster.volumes.items()
            if isinstance(config, ReplicatedVolume) and node in config.members
        }
    )


def find(cluster: ClusterFile, node: str, group: str, name: str) -> Path | None:
    """The folder of a complete snapshot, for `open_image`. Blocks."""
    folders = (folder / f"{group}.{name}" for folder in homes(cluster, node))
    return next(filter(Path.is_dir, folders), None)
