"""A process, for recovery. It needs the same of a node as commands do."""

from holdfast.kinds.command.kind import missing
from holdfast.kinds.process.running import ProcessKind
from holdfast.kinds.process.section import ProcessResource
from holdfast.kinds.site import Site

__all__ = ["make", "missing"]


def make(config: ProcessResource, site: Site) -> ProcessKind:
    """For recovery."""
    return ProcessKind(
        config, node=site.node, log=site.log, dead_man=site.dead_man, spawned=site.spawned
    )
