"""The folders whose content follows a group from node to node. Pure."""

from holdfast.config.model import ClusterFile, VolumeResource
from holdfast.config.volume_check import devices
from holdfast.config.volumes import DirectoryVolume, NasVolume
from holdfast.kinds.filesystem.section import FilesystemResource


def folders(cluster: ClusterFile, group: str, node: str) -> list[str]:
    """Those that the group mounts on the node, and those of the groups that it runs with."""
    found = []
    for name in [group, *cluster.groups[group].together_with]:
        for resource in cluster.groups[name].resources.values():
            claims = resource.on_node(node).claims()
            found += [one.name for one in claims if one.type == "mountpoint"]
            if isinstance(resource, VolumeResource):
                volume = cluster.volumes.get(resource.volume)
                if isinstance(volume, DirectoryVolume | NasVolume):
                    found.append(volume.path.replace("{node}", node))
    return found


def storage(cluster: ClusterFile, group: str, node: str) -> list[str]:
    """Those folders and the group's devices, for `Progress`."""
    if group not in cluster.groups:
        return []
    found = folders(cluster, group, node)
    for resource in cluster.groups[group].resources.values():
        if isinstance(resource, FilesystemResource):
            found += resource.on_node(node).task().storage
        elif isinstance(resource, VolumeResource) and (
            disk := devices(cluster).get(resource.volume)
        ):
            found.append(disk)
    return sorted(set(found))
