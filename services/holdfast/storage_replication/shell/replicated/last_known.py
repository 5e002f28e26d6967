"""Stores how current this node's copy is, for `status` and `rescue` when the cluster is gone."""

import asyncio
import contextlib

from holdfast.local import ticks
from holdfast.rescue import copies, files
from holdfast.storage_replication.core.transitions import half_restored
from holdfast.storage_replication.shell.replicated.agent import Agent

EVERY = 2.0


async def run(agent: Agent) -> None:
    """Until cancelled. The file is written only when it changes."""
    node, path = agent.copy.node, agent.copy.folder / copies.LAST_KNOWN
    stored = await asyncio.to_thread(copies.last_known, agent.copy.folder)
    agent.distant.complete_at = stored.complete_at | agent.distant.complete_at
    while True:
        await asyncio.sleep(ticks.until(EVERY))
        record = agent.record
        if record is None or node not in record.members:
            continue
        now = copies.LastKnown(
            instance=record.members[node].instance,
            in_sync=node in record.in_sync,
            behind_since=record.members[node].in_step,
            complete_at=agent.distant.complete_at,
            unusable=half_restored(record, node),
        )
        if now != stored:
            with contextlib.suppress(OSError):  # the probe `copy` reports that folder
                await asyncio.to_thread(files.store, path, now)
                stored = now
