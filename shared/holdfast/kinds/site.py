"""The facilities that recovery gives a kind that runs programs or needs another service."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

from holdfast.bus.bus import Bus
from holdfast.config.model import ClusterFile
from holdfast.kinds.base import Host, Spawned
from holdfast.kinds.section import ResourceSection
from holdfast.local.program_logs import ProgramLog
from holdfast.rescue.orders import StorageSocket
from holdfast.workloads.deadman import DeadMan


@dataclass(frozen=True, slots=True)
class Site(Host):
    """The host as one resource has it."""

    log: Path
    """For its output. Its control group is named after this file."""
    dead_man: DeadMan
    spawned: Callable[[Spawned], None]
    """Tells the journal of a new process."""
    bus: Bus | StorageSocket
    volumes: Mapping[str, str]
    """The socket or device of each volume that this node has."""
    in_maintenance: Callable[[], bool] = lambda: False
    """Whether the resource's group is in maintenance now, so that nothing of it is repaired."""
    guest: ResourceSection | None = None
    """The guest in which the resource runs, if any."""
    screenshots: Path | None = None
    """The folder for pictures of guests' screens."""
    cluster: Callable[[], ClusterFile] | None = None
    """The cluster file in use."""
    secrets: Path | None = None
    """The node's folder of keys and certificates."""

    @property
    def output(self) -> ProgramLog:
        """The log for output that the kind captures. A reason names it, and quotes nothing."""
        group, _, resource = self.log.stem.partition(".")
        return ProgramLog(group, resource)
