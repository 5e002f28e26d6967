"""Stores the generation of this node's copy in the volume's record, and tells a data path whose
generation is below the stored one that its copy has gone back in time."""

import asyncio
import logging

from holdfast import clock
from holdfast.errors import HoldfastError
from holdfast.storage_replication.control import Doubt
from holdfast.storage_replication.core import generations
from holdfast.storage_replication.shell.record_store import RecordStore
from holdfast.storage_replication.shell.replicated.local_copy import LocalCopy
from holdfast.storage_replication.shell.replicated.supervisor import Supervisor

STORE_EVERY = 10.0
"""Seconds between two writes of the record while the copy is in use."""
HANDOVER = 2.0
"""Seconds in which the source of a live migration leaves the record to the target."""
WITHIN = 5.0
PAUSE = 1.0
"""Seconds after an attempt that failed."""
_log = logging.getLogger("holdfast.storage")


class Generations:
    """Of one volume on this node. `lock` is held during a promotion."""

    def __init__(
        self, copy: LocalCopy, record_store: RecordStore, supervisor: Supervisor, lock: asyncio.Lock
    ) -> None:
        self._copy, self._record_store, self._supervisor = copy, record_store, supervisor
        self._lock = lock
        self._news = asyncio.Event()
        self._store_at = self._quiet_until = 0.0

    def wake(self) -> None:
        """The record or the data path has news."""
        self._news.set()

    def hand_over(self) -> None:
        """A paused guest waits for the promotion of another copy, which a write would delay."""
        self._quiet_until = clock.monotonic() + HANDOVER

    async def run(self) -> None:
        """Until cancelled."""
        while True:
            await self._news.wait()
            self._news.clear()
            try:
                if self._missed():
                    await self._doubt()
                await self._store()
            except HoldfastError as error:
                _log.info("volume %s: its generation: %s", self._copy.volume, error.problem)
                await asyncio.sleep(PAUSE)

    def _missed(self) -> int:
        """The stored generation, if the copy is below it; else 0."""
        record, state = self._record_store.record(self._copy.volume), self._supervisor.state
        if record is None or state is None or not generations.is_below(record, state):
            return 0
        return record.members[self._copy.node].generation

    async def _doubt(self) -> None:
        async with self._lock:  # a promotion with an accepted loss lowers the stored generation
            client, stored = self._supervisor.client, self._missed()
            if client is not None and stored:
                await client.order(lambda n: Doubt(id=n, generation=stored), within=WITHIN)

    async def _store(self) -> None:
        record, state = self._record_store.record(self._copy.volume), self._supervisor.state
        known = record.members.get(self._copy.node) if record is not None else None
        if record is None or state is None or known is None or not known.instance:
            return
        if generations.remember(record, state, known.instance) == record:
            return
        if clock.monotonic() < self._quiet_until or (state.waiting and not state.connected):
            return
        in_use = state.leads or state.connected
        if in_use and state.stale == known.stale and clock.monotonic() < self._store_at:
            return
        self._store_at = clock.monotonic() + STORE_EVERY
        await self._record_store.change(
            record.volume,
            lambda now: generations.remember(now, state, known.instance),
            within=WITHIN,
        )
