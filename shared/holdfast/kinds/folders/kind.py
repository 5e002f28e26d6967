"""The `folders` kind for recovery: whether this node could give the files their owners."""

import asyncio

from holdfast.kinds.folders import idmap
from holdfast.kinds.folders.section import FoldersResource


async def missing(config: FoldersResource) -> str:
    """A name that the node lacks, or ids that it cannot translate."""
    named = config.users or config.groups
    return await asyncio.to_thread(idmap.unable, config.task()) if named else ""
