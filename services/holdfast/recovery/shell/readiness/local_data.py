"""Finds the data of a group's containers that would stay on this node after a move."""

import asyncio
import os
from collections.abc import Mapping, Sequence
from pathlib import PurePosixPath

from holdfast.kinds import registry
from holdfast.kinds.adoptable import may_stay, needs_its_data
from holdfast.kinds.base import ActionFailed, Data
from holdfast.kinds.section import ResourceSection
from holdfast.local import mounts
from holdfast.local.file_trees import is_below

WITHIN = 6.0
MOST_NAMED = 3


async def left_behind(
    resources: Mapping[str, ResourceSection], moving: Sequence[str]
) -> dict[str, str] | None:
    """By resource, the data that stays. `moving`: the folders that follow the group.

    None if an engine, systemd or a disk does not answer in time.
    """
    found = {}
    try:
        async with asyncio.timeout(WITHIN):
            for name, config in resources.items():
                data = await registry.data(config) if needs_its_data(config) else []
                own = may_stay(config)
                data = [one for one in data if not is_below(one.inside, own)]
                if data and (local := await asyncio.to_thread(on_this_node, data, [*moving, *own])):
                    found[name] = listed(local)
    except TimeoutError, ActionFailed, OSError:
        return None
    return found


def listed(names: Sequence[str]) -> str:
    """The first few, and how many more there are."""
    named, more = ", ".join(names[:MOST_NAMED])[:150], len(names) - MOST_NAMED
    return f"{named} and {more} more" if more > 0 else named


def on_this_node(data: list[Data], moving: Sequence[str]) -> list[str]:
    """The names of what neither follows the group nor lies on a share. May wait for a disk."""
    table = mounts.read(mounts.host_table())

    def follows(path: str) -> bool:
        if any(map(PurePosixPath(path).is_relative_to, moving)):
            return True
        holder = mounts.holding(table, path)
        return holder is not None and mounts.is_shared_storage(holder.type)

    # Links are read last: a path on network storage that hangs is decided before.
    return [
        one.name
        for one in data
        if not follows(os.path.normpath(one.path)) and not follows(os.path.realpath(one.path))
    ]
