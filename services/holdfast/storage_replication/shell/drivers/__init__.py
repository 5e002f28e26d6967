"""Drivers: one module for each way in which a volume reaches its nodes."""

from holdfast.config.model import ClusterFile
from holdfast.config.volumes import NasVolume, SanVolume, SharedVolume
from holdfast.storage_replication.shell.drivers.base import Driver
from holdfast.storage_replication.shell.drivers.directory import DirectoryDriver
lazy from holdfast.storage_replication.shell.drivers.nas import NasDriver
lazy from holdfast.storage_replication.shell.drivers.san.device import Disk
lazy from holdfast.storage_replication.shell.drivers.san.driver import SanDriver
lazy from holdfast.storage_replication.shell.drivers.san.reservations import Keys


def driver_for(volume: str, config: SharedVolume, cluster: ClusterFile, node: str) -> Driver:
    """For one node. A driver is loaded only where it is used, which saves memory."""
    if isinstance(config, SanVolume):
        names = Keys(cluster.cluster.name, tuple(cluster.nodes))
        return SanDriver(config.device, Disk(config.device, config.probe_deadline), names, node)
    if isinstance(config, NasVolume):
        host = cluster.nodes[node]
        return NasDriver(volume, config, fenced=bool(host.fence or host.watchdog))
    return DirectoryDriver(config.path, node)
