"""Keep the operators' stops on this machine's disk, for a rescue or a rebuild."""

import asyncio
import logging
from pathlib import Path

from holdfast.failover_decider.core.rules.planned import stopped_by_operator
from holdfast.ownership import OwnershipRecord
from holdfast.rescue import files
from holdfast.rescue.stops import STOPS, Stops, read_stops

RETRY_AFTER = 10.0
_log = logging.getLogger("holdfast.decider")


class StopMemory:
    """Only a record ends a stop, so the memory outlasts the loss of all records."""

    def __init__(self, state: Path) -> None:
        self._path = state / STOPS
        self._reasons = dict(read_stops(state).reasons)
        self._changed = asyncio.Event()

    def note(self, record: OwnershipRecord) -> None:
        """Take the newest record of a group into account."""
        before = self._reasons.pop(record.group, None)
        if record.intent is not None and stopped_by_operator(record):
            self._reasons[record.group] = record.intent.wish
        if self._reasons.get(record.group) != before:
            self._changed.set()

    async def run(self) -> None:
        """Write each change in a thread, so that a slow disk delays no decision."""
        while await self._changed.wait():
            self._changed.clear()
            try:
                await asyncio.to_thread(files.store, self._path, Stops(dict(self._reasons)))
            except OSError as error:
                _log.warning("cannot write %s: %s", self._path, error)
                await asyncio.sleep(RETRY_AFTER)
                self._changed.set()
