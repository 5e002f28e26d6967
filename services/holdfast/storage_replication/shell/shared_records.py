"""The cluster's records of shared volumes: that a folder bears a mark, and which disk is meant.

With them, a standby that has never seen the volume does not take an empty mount point or another
disk for it. A record is written once, after the first activation, in the bucket of the replicated
volumes' records.
"""

import asyncio
import logging

from holdfast.errors import HoldfastError
from holdfast.ids import uuid7
from holdfast.storage_replication.core.transitions import ChangeRefused
from holdfast.storage_replication.shell.record_store import RecordStore
from holdfast.volumes import VolumeRecord

LOADED_WITHIN = 3.0
"""Seconds from the start of this service for which an activation waits for what the cluster knows.
Later it goes by what is known here: a start must not depend on the bucket."""
WITHIN = 8.0
AGAIN = 10.0
_log = logging.getLogger("holdfast.storage")


class SharedRecords:
    """Of all nodes, as far as it is known here."""

    def __init__(self, record_store: RecordStore) -> None:
        self._record_store = record_store
        self._unwritten: dict[str, str] = {}
        self._news = asyncio.Event()
        self._ready = asyncio.Event()

    async def marked(self, volume: str) -> bool:
        """Whether some node found or made a mark on it."""
        await self._ready.wait()
        return self._record_store.is_folder(volume)

    def number(self, volume: str) -> str:
        """Of the disk that it is; "": nobody knows, or it is a folder."""
        return self._record_store.disk(volume)

    def add(self, volume: str, number: str) -> None:
        """Its folder bears a mark, or it is the disk with this number."""
        if not self._record_store.is_folder(volume):
            self._unwritten[volume] = number
            self._news.set()

    async def run(self) -> None:
        """Write down what was told, until cancelled."""
        try:
            async with asyncio.timeout(LOADED_WITHIN):
                await self._record_store.loaded.wait()
        except TimeoutError:
            _log.warning("the records of volumes are not there: going by what is known here")
        self._ready.set()
        while True:
            await self._news.wait()
            self._news.clear()
            for volume, number in sorted(self._unwritten.items()):
                await self._write(volume, number)
            if self._unwritten:
                await asyncio.sleep(AGAIN)
                self._news.set()

    async def _write(self, volume: str, number: str) -> None:
        record = VolumeRecord(
            volume=volume, uuid=uuid7(), size=1, in_sync=[], members={}, folder=True, disk=number
        )
        try:
            await self._record_store.create(record, within=WITHIN)
        except ChangeRefused:
            pass  # another node was first, or it was a replicated volume once
        except HoldfastError as error:
            _log.warning("volume %s: that it bears a mark is not recorded: %s", volume, error)
            return
        self._unwritten.pop(volume, None)
