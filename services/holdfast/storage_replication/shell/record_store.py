"""The records of this node's volumes: read through a watch, changed only by compare-and-set."""

import asyncio
import logging
from collections.abc import Callable

from holdfast.bus.bus import BusError
from holdfast.bus.errors import Conflict
from holdfast.clock import monotonic
from holdfast.errors import HoldfastError
from holdfast.events import Draft
from holdfast.storage_replication.core.transitions import ChangeRefused
from holdfast.volumes import VolumeRecord, VolumeStore

WRITE_TIMEOUT = 1.0
"""Seconds. While a leader is elected JetStream does not answer at all: ask again soon. A store that
is seen to be slow gets twice the time of its last write."""
LONGEST_TIMEOUT = 8.0
PAUSE = 0.1
_log = logging.getLogger("holdfast.storage")

Transition = Callable[[VolumeRecord], VolumeRecord]
Owes = Callable[[VolumeRecord, VolumeRecord], list[Draft]]
"""Returns the events that tell a change, given the record before and after it."""


class ChangeUnknown(HoldfastError):
    """The record could not be changed in time, or nobody knows whether it was."""


class RecordStore:
    """The records as this node knows them.

    `changed` is called for every record that is seen or written. `tell` publishes the events of a
    change. They are stored with the record, so a change is also told if this process dies (I14).
    """

    def __init__(
        self,
        store: VolumeStore,
        changed: Callable[[VolumeRecord], None],
        tell: Callable[[Draft], None],
    ) -> None:
        self._store, self._changed, self._tell = store, changed, tell
        self._seen: dict[str, tuple[VolumeRecord, int]] = {}
        self._news = asyncio.Event()
        self._timeout = WRITE_TIMEOUT
        self._sent: dict[str, tuple[VolumeRecord, float]] = {}
        """For each volume, the first write over the revision that was seen last, and its time."""
        self.loaded = asyncio.Event()
        """The bucket is there, and all that it had was seen."""

    async def run(self) -> None:
        """Follow the bucket until cancelled."""
        await self._store.watch(self._take, self.loaded.set)

    def record(self, volume: str) -> VolumeRecord | None:
        """The latest that was seen: perhaps late, never invented. None: none was."""
        found = self._seen.get(volume)
        return found[0] if found and not found[0].folder else None

    def is_folder(self, volume: str) -> bool:
        """Whether it is on record as the folder of a `directory` volume."""
        found = self._seen.get(volume)
        return found is not None and found[0].folder

    def disk(self, volume: str) -> str:
        """The number of the disk that a `san` volume is on record with."""
        found = self._seen.get(volume)
        return found[0].disk if found else ""

    async def create(
        self, record: VolumeRecord, *, within: float, owes: Owes | None = None
    ) -> VolumeRecord:
        """Write the first record. Raises ChangeRefused if there is one, ChangeUnknown."""

        def same(present: VolumeRecord) -> VolumeRecord:
            if present.uuid != record.uuid:
                raise ChangeRefused(
                    "it exists already",
                    place=f"volume {record.volume}",
                    cure="`holdfast volume status` shows it",
                )
            return present

        return await self._change(record.volume, same, record, within, owes)

    async def change(
        self, volume: str, transition: Transition, *, within: float, owes: Owes | None = None
    ) -> VolumeRecord:
        """Write what `transition` makes of the record; on return it surely was written.

        An attempt whose answer is lost is followed by another, on the revision seen then: it fails
        if the first one succeeded, and the next one, over that, succeeds. So what is returned rests
        on an answered compare-and-set, never on what was merely seen. Within `within` seconds.
        `owes` is asked for each attempt that changes the record.
        Raises ChangeRefused (of the transition), ChangeUnknown.
        """
        return await self._change(volume, transition, None, within, owes)

    async def _change(
        self,
        volume: str,
        transition: Transition,
        first: VolumeRecord | None,
        within: float,
        owes: Owes | None,
    ) -> VolumeRecord:
        deadline, problem = monotonic() + within, "there was no time"
        unanswered: list[Draft] = []
        while (left := deadline - monotonic()) > 0:
            record, revision = self._seen.get(volume, (None, 0))
            if record is not None and record.folder and not (first and first.folder):
                record = None  # it was a folder once, and is to be replicated
            if record is None and first is None:
                raise _missing(volume)
            wanted = first if record is None else transition(record)
            assert wanted is not None
            events = owes(record or wanted, wanted) if owes and wanted != record else []
            self._news.clear()
            sent_at = monotonic()
            self._sent.setdefault(volume, (wanted, sent_at))
            try:
                new = await self._store.compare_and_set(
                    wanted, revision, timeout=min(self._timeout, left), owes=events
                )
            except Conflict as error:
                problem = error.problem
                await self._wait(volume, revision, min(left, WRITE_TIMEOUT))
            except BusError as error:
                problem = error.problem
                unanswered += events
                await asyncio.sleep(min(PAUSE, left))
            else:
                for draft in [*(d for d in unanswered if self._store.owes(d.id)), *events]:
                    self._tell(draft)
                self._take(wanted, new)
                self._took(sent_at)
                return wanted
        raise ChangeUnknown(
            f"the record could not be changed within {within:g} s: {problem}",
            place=f"volume {volume}",
            cure="is there a majority of nats-servers? It is tried again",
        )

    async def _wait(self, volume: str, revision: int, within: float) -> None:
        """Until something newer than `revision` is seen."""
        try:
            async with asyncio.timeout(within):
                while self._seen.get(volume, (None, 0))[1] <= revision:
                    await self._news.wait()
                    self._news.clear()
        except TimeoutError:
            return

    def _take(self, record: VolumeRecord, revision: int) -> None:
        _, known = self._seen.get(record.volume, (None, 0))
        if revision > known:
            sent, sent_at = self._sent.pop(record.volume, (None, 0.0))
            if sent == record:
                self._took(sent_at)
            self._seen[record.volume] = (record, revision)
            self._news.set()
            self._changed(record)

    def _took(self, sent_at: float) -> None:
        self._timeout = min(max(WRITE_TIMEOUT, 2 * (monotonic() - sent_at)), LONGEST_TIMEOUT)


def _missing(volume: str) -> ChangeRefused:
    return ChangeRefused(
        "there is no such volume yet",
        place=f"volume {volume}",
        cure=f"`holdfast volume create {volume}`",
    )
