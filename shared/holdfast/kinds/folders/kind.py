"""The `folders` kind for recovery, and whether this node could give the files their owners."""

import asyncio

from holdfast.kinds.base import Kind
from holdfast.kinds.command import kind
from holdfast.kinds.folders import idmap
from holdfast.kinds.folders.section import FoldersResource
from holdfast.kinds.site import Site


def make(config: FoldersResource, site: Site) -> Kind:
    """For recovery."""
    return kind.make(config, site, start_verifies=True)


async def missing(config: FoldersResource) -> str:
    """A name that the node lacks, or ids that it cannot translate."""
    named = config.users or config.groups
    return await asyncio.to_thread(idmap.unable, config.task()) if named else ""
