"""What can be wrong between a `vm` and the rest of a cluster file. Pure."""

from collections.abc import Iterator

from holdfast.config.model import ClusterFile, VolumeResource
from holdfast.config.problem import Problem
from holdfast.config.volumes import DrbdVolume, ReplicatedVolume, Volume
from holdfast.kinds.vm.section import VmResource


def vm_problems(cluster: ClusterFile) -> Iterator[Problem]:
    """Memory that could be resumed over a disk that lags."""
    lagging = {name for name, volume in cluster.volumes.items() if _lags(volume)}
    for group_name, group in cluster.groups.items():
        served = {r.volume for r in group.resources.values() if isinstance(r, VolumeResource)}
        for name, resource in group.resources.items():
            if not isinstance(resource, VmResource):
                continue
            where = f"groups.{group_name}.resources.{name}"
            if resource.memory_dir and (late := served & lagging):
                yield Problem(
                    key=f"{where}.memory_dir",
                    problem=f"volume `{min(late)}` is asynchronous, and may lag behind the memory",
                    cure="remove this key, or make the volume synchronous",
                )


def _lags(volume: Volume) -> bool:
    if isinstance(volume, DrbdVolume):
        return volume.protocol == "A"
    return isinstance(volume, ReplicatedVolume) and volume.mode != "sync"
