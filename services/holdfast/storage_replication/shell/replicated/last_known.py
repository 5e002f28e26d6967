"""Stores how current this node's copy is, for `status` and `rescue` when the cluster is gone."""

import asyncio
import contextlib
from collections.abc import Collection
from datetime import UTC, datetime

from holdfast.local import ticks
from holdfast.rescue import copies, files
from holdfast.storage_replication.core import unshared
from holdfast.storage_replication.core.transitions import half_restored
from holdfast.storage_replication.shell.replicated.agent import Agent
from holdfast.structs import replace

EVERY = 2.0


async def run(agent: Agent, left_out: Collection[str] = ()) -> None:
    """Write the file whenever its content changes, until cancelled.

    `left_out` names the members that a rescue has taken out of the record.
    """
    node, path = agent.copy.node, agent.copy.folder / copies.LAST_KNOWN
    stored = await asyncio.to_thread(copies.last_known, agent.copy.folder)
    agent.distant.recall(stored.complete_at)
    lacking, before, looked_at = stored.unshared, agent.supervisor.state, datetime.now(UTC)
    while True:
        await asyncio.sleep(ticks.until(EVERY))
        record, state = agent.record, agent.supervisor.state
        if record is None or node not in record.members:
            continue
        if state is not None and (state.settled or state.leads):
            others = {*record.members, *left_out} - {node}
            times = (looked_at, datetime.now(UTC))
            lacking = unshared.advance(lacking or {}, others, record, (before, state), times)
        before, looked_at = state or before, datetime.now(UTC)
        now = copies.LastKnown(
            instance=record.members[node].instance,
            in_sync=node in record.in_sync,
            behind_since=record.members[node].in_step,
            complete_at=agent.distant.complete_at,
            unusable=half_restored(record, node),
            unshared=lacking,
        )
        if left_out:  # the record of a rescue says nothing of how current the copy was
            now = replace(stored, instance=now.instance, unshared=lacking)
        if now != stored:
            with contextlib.suppress(OSError):  # the probe `copy` reports that folder
                await asyncio.to_thread(files.store, path, now)
                stored = now
