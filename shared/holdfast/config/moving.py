"""The folders whose content follows a group from node to node. Pure."""

from holdfast.config.model import ClusterFile, VolumeResource
from holdfast.config.volumes import DirectoryVolume, NasVolume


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
