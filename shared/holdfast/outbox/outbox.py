"""The outbox: events go to disk at once, and to the bus in order, once each, when it takes them.

`emit` seals and spools synchronously. One background task makes spooled events durable, publishes
them one at a time through JetStream with the event's id as Nats-Msg-Id, and repeats each until it
is acknowledged; the server drops the duplicates that this makes. Nats-Expected-Last-Msg-Id is
never sent: on nats-server 2.15 one mismatch makes a replicated stream unwritable for good.

Each event is published with the producer's signature, which covers the chain up to there. So `emit`
never signs, and an audit finds the chain's end signed at any moment.

An event that a stored record owes may be in the spools of two services. The one that comes second
takes it out of its chain.
"""

import asyncio
import logging
from collections.abc import Callable
from pathlib import Path

import aiofiles
import aiofiles.os

from holdfast import clock
from holdfast.bus import jetstream, subjects
from holdfast.bus.bus import Bus
from holdfast.errors import HoldfastError
from holdfast.events import (
    CONTENT_TYPE,
    MAX_EVENT_BYTES,
    Draft,
    Envelope,
    MalformedEvent,
    encode_envelope,
    seal,
)
from holdfast.events.chain import head_after
from holdfast.events.owed import TYPES as OWED_TYPES
from holdfast.keys.heads import signed_event
from holdfast.outbox.lookup import hash_at, published
from holdfast.outbox.spool import Spool, SpoolFull
from holdfast.outbox.spool_reader import decode_line, open_spool, withdraw_first
from holdfast.telemetry.spans import traceparent

ACK_TIMEOUT = 5.0
OVERDUE = 60.0
"""Age from which an owed event is looked up before it is sent. A search can wait for a dead
server, so younger ones rely on the stream, which remembers ids for ten minutes."""
BATCH_BYTES = 1024 * 1024
COMPLAIN_AT = (1, 10, 100, 1000)
BACKOFF = (0.1, 0.2, 0.5, 1.0, 2.0)
_log = logging.getLogger("holdfast.outbox")


class Outbox:
    """One producer's way into the record. `source` is /<cluster>/<place>/<service>."""

    def __init__(
        self,
        folder: Path,
        *,
        source: str,
        bus: Bus,
        seed: Path | None = None,
        observe: Callable[[Envelope, Draft], None] | None = None,
    ) -> None:
        """Open the spool in `folder`. Raises SpoolError. Files set aside are in `set_aside`.

        `seed` is read for each signature, so the file may be replaced.
        """
        self._spool, self.set_aside = open_spool(folder)
        self.source, self._bus, self._seed, self._observe = source, bus, seed, observe
        self._work = asyncio.Event()
        self._empty = asyncio.Event()
        self._full_logged = False
        self._read: tuple[Path, int] = (folder, 0)
        self._overdue_at: dict[str, float] = {}
        """By id, the monotonic time for each owed event in the spool that this process emitted."""
        self.note_owed: Callable[[str, bool], None] = lambda _event, _published: None
        """Is told the id of each owed event when it is spooled, and when it is published."""
        self._note_depth()

    @property
    def depth(self) -> int:
        """Events on disk that the stream has not acknowledged."""
        return self._spool.depth

    def emit(self, draft: Draft) -> Envelope:
        """Seal an event and write it to disk; it is published later, whatever happens to us.

        Raises SpoolFull or SpoolError (nothing was recorded), MalformedEvent when it is too large.
        """
        envelope, _ = seal(
            draft,
            self._spool.head,
            source=self.source,
            time=clock.wall_time(),
            traceparent=traceparent(draft),
        )
        raw = encode_envelope(envelope)
        if len(raw) > MAX_EVENT_BYTES:
            raise MalformedEvent(
                f"{len(raw)} bytes, more than the {MAX_EVENT_BYTES} allowed",
                place=f"event {envelope.type}",
                cure="this is a defect of the service that emits it: please report it",
            )
        self._append(envelope, raw)
        if envelope.type in OWED_TYPES:
            self._overdue_at.setdefault(envelope.id, clock.monotonic() + OVERDUE)
            self.note_owed(envelope.id, False)
        self._empty.clear()
        self._work.set()
        if self._observe is not None:
            self._observe(envelope, draft)
        return envelope

    async def flush(self, timeout: float) -> bool:
        """Wait up to `timeout` seconds until everything is acknowledged; False if it is not."""
        try:
            async with asyncio.timeout(timeout):
                await self._empty.wait()
        except TimeoutError:
            return False
        return True

    async def run(self) -> None:
        """Publish what is spooled, for ever. Raises SpoolError when the disk fails."""
        while True:
            await self._work.wait()
            self._work.clear()
            while self.depth:
                await self._publish_batch()
            await _sync(self._spool)
            self._note_depth()

    def close(self) -> None:
        """Close the files; call it when `run` has ended."""
        self._spool.close()

    def _note_depth(self) -> None:
        if self.depth:
            self._work.set()
        else:
            self._empty.set()

    def _append(self, envelope: Envelope, raw: bytes) -> None:
        try:
            self._spool.append(envelope, raw)
        except SpoolFull as error:
            if not self._full_logged:
                _log.critical("events are no longer recorded: %s", error)
            self._full_logged = True
            raise
        self._full_logged = False

    async def _publish_batch(self) -> None:
        durable = self._spool.head.sequence
        await _sync(self._spool)
        for line in await self._read_batch():
            envelope, raw = decode_line(line, str(self._read[0]))
            sequence = int(envelope.sequence)
            if sequence > durable:
                return
            if sequence > self._spool.cursor.head.sequence:
                if self._seed is not None:
                    raw = await asyncio.to_thread(_signed, envelope, raw, self._seed)
                if not await self._publish(envelope, raw):
                    self._read = (self._spool.folder, 0)
                    withdraw_first(self._spool)
                    return
                self._spool.acknowledge(head_after(envelope))
            self._read = (self._read[0], self._read[1] + len(line) + 1)

    async def _read_batch(self) -> list[bytes]:
        acknowledged = self._spool.cursor.head.sequence
        segment = next(part for part in self._spool.segments if part.last > acknowledged)
        if segment.path != self._read[0]:
            self._read = (segment.path, 0)
        offset = self._read[1]
        async with aiofiles.open(segment.path, "rb") as file:
            await file.seek(offset)
            raw = await file.read(min(BATCH_BYTES, segment.size - offset))
        return raw.split(b"\n")[:-1]

    async def _publish(self, envelope: Envelope, raw: bytes) -> bool:
        """False: another service has published the event."""
        attempt = 0
        while True:
            await self._bus.ready.wait()
            try:
                if envelope.type in OWED_TYPES:
                    return await self._store_owed(envelope, raw)
                await self._store(envelope, raw)
                return True
            except HoldfastError as error:
                if attempt in COMPLAIN_AT:
                    _log.warning("event %s not acknowledged, retrying: %s", envelope.id, error)
                await asyncio.sleep(BACKOFF[min(attempt, len(BACKOFF) - 1)])
                attempt += 1

    async def _store(self, envelope: Envelope, raw: bytes) -> tuple[int, bool]:
        subject = subjects.event(event_token(envelope.type))
        headers = {"Nats-Msg-Id": envelope.id, "Content-Type": CONTENT_TYPE}
        return await jetstream.store(self._bus, subject, raw, headers=headers, timeout=ACK_TIMEOUT)

    async def _store_owed(self, envelope: Envelope, raw: bytes) -> bool:
        stored = None
        if clock.monotonic() > self._overdue_at.get(envelope.id, 0.0):
            stored = (await published(self._bus, [envelope])).get(envelope.id)
        if stored is None:
            sequence, known = await self._store(envelope, raw)
            stored = await hash_at(self._bus, sequence, envelope) if known else None
        self._overdue_at.pop(envelope.id, None)
        self.note_owed(envelope.id, True)
        return stored in (None, envelope.hash)


def _signed(envelope: Envelope, raw: bytes, seed: Path) -> bytes:
    """An event that cannot be signed goes as it is, and the next signature covers it."""
    try:
        signed = encode_envelope(signed_event(envelope, seed))
    except HoldfastError as error:
        _log.warning("event %s is published without a signature: %s", envelope.id, error)
        return raw
    return signed if len(signed) <= MAX_EVENT_BYTES else raw


def event_token(type_name: str) -> str:
    """The subject token of a CloudEvents type: holdfast.<token>.v<n>."""
    return type_name.split(".")[1]


_sync = aiofiles.os.wrap(Spool.sync)
