"""Remembers the latest signed head of each producer's chain, apart from the bus's store.

`holdfast audit verify` compares the record with these heads. The record is read a second time for
them, so that no notification waits for a signature to be verified.
"""

import asyncio
import logging

import msgspec

from holdfast import clock
from holdfast.bus import jetstream, subjects
from holdfast.bus.bus import BusError
from holdfast.bus.requests import Gate
from holdfast.errors import HoldfastError
from holdfast.events import Envelope
from holdfast.events.envelope import hash_holds
from holdfast.events.fields import service_entity
from holdfast.keys.confirmation import fits
from holdfast.keys.heads import ServiceKeys, event_text, read_keys, remember, signed_heads
from holdfast.local import ticks
from holdfast.local.files import replace_durably
from holdfast.notifier.shell.record import TIMEOUT, Record
from holdfast.service import Runtime
from holdfast.wire import Refused
from holdfast.wire.audit import (
    CommandRequest,
    Head,
    Heads,
    HeadsRequest,
    LossRecorded,
    LossRequest,
)
from holdfast.wire.changes import request_event

LOOK_EVERY = 2.0
MOST_AT_FIRST = 2000
"""Events that are read back without a file, in a new stream, and after a change of keys."""
WITHIN = 5.0
"""Seconds for which a request waits for the record."""
_log = logging.getLogger("holdfast.notifier")


class Saved(msgspec.Struct, frozen=True, kw_only=True):
    """The content of the file."""

    heads: list[Head] = []
    whole: bool = True
    stream: str = ""
    """When the stream was created."""
    position: int = 0
    """The number of the last event that was read."""


class HeadKeeper:
    """Follows the record, and answers `holdfast audit`."""

    def __init__(self, rt: Runtime, record: Record) -> None:
        self._rt, self._record = rt, record
        self._path = rt.state / "heads.json"
        self._saved = self._written = self._load()
        self._keys: ServiceKeys | None = None
        self._reading = asyncio.Lock()

    async def serve(self) -> None:
        """Begin to follow and to listen."""
        rt = self._rt
        rt.spawn(self._follow(), "heads")
        kinds = HeadsRequest | LossRequest | CommandRequest
        await rt.bus.serve(subjects.audit(rt.place), kinds, self._asked, Gate(rt))

    async def _follow(self) -> None:
        seen, complained = None, False
        while True:
            await asyncio.sleep(ticks.until(LOOK_EVERY))
            if seen == (read := (self._record.saved.stream, self._record.saved.position)):
                continue
            try:
                await self._catch_up()
                seen, complained = read, False
            except (HoldfastError, OSError) as error:
                if not complained:
                    _log.warning("the heads of the chains are not remembered, retrying: %s", error)
                complained = True

    async def _catch_up(self) -> None:
        """Raises HoldfastError, OSError."""
        async with self._reading:
            call = f"STREAM.INFO.{subjects.EVENT_STREAM}"
            info = await jetstream.api(self._rt.bus, call, {}, timeout=TIMEOUT)
            first, last = info["state"]["first_seq"], info["state"]["last_seq"]
            keys = await asyncio.to_thread(read_keys, self._rt.secrets)
            position, again = self._saved.position, max(0, last - MOST_AT_FIRST)
            if self._saved.stream != info["created"] or position > last:
                position = again
            elif self._keys not in (None, keys):  # a new place may have spoken before its keys came
                position = min(position, again)
            self._keys = keys
            position = max(position, first - 1)
            self._saved = Saved(
                heads=self._saved.heads, whole=first <= 1, stream=info["created"], position=position
            )
            for number in range(position + 1, last + 1):
                heads, found = self._saved.heads, await self._record.again(info["created"], number)
                if found is not None and keys is not None and (head := _head(found, keys)):
                    heads = remember(heads, head)
                self._saved = msgspec.structs.replace(self._saved, heads=heads, position=number)
            if self._saved != self._written:
                content = msgspec.json.encode(self._saved)
                await asyncio.to_thread(replace_durably, self._path, content)
                self._written = self._saved

    async def _asked(
        self, request: HeadsRequest | LossRequest | CommandRequest
    ) -> Heads | LossRecorded | Refused:
        try:
            if isinstance(request, LossRequest | CommandRequest):
                return await self._record_loss(request)
            return await self._heads(request)
        except HoldfastError as error:
            return Refused(reason=str(error))

    async def _heads(self, request: HeadsRequest) -> Heads:
        rt = self._rt
        try:
            async with asyncio.timeout(WITHIN):
                await self._catch_up()
        except (BusError, OSError) as error:
            _log.info("answering with the heads that were remembered so far: %r", error)
        memory = Heads(
            source=rt.outbox.source,
            time=clock.wall_time(),
            nonce=request.nonce,
            whole=self._saved.whole,
            heads=self._saved.heads,
        )
        return await asyncio.to_thread(signed_heads, memory, rt.seed)

    async def _record_loss(self, request: LossRequest | CommandRequest) -> LossRecorded | Refused:
        rt = self._rt
        rt.emit(request_event(request), entity=service_entity(rt.place, rt.service))
        if await rt.outbox.flush(WITHIN):
            return LossRecorded()
        return Refused(reason="it is not in the record yet, and counts when it is", transient=True)

    def _load(self) -> Saved:
        try:
            return msgspec.json.decode(self._path.read_bytes(), type=Saved)
        except FileNotFoundError:
            pass
        except (OSError, ValueError, msgspec.DecodeError) as error:
            _log.error("%s cannot be used, so the heads are learned anew: %s", self._path, error)
        return Saved()


def _head(event: Envelope, keys: ServiceKeys) -> Head | None:
    """None unless the producer has signed this event with a key that it has now."""
    key, signature = event.signaturekey or "", event.signature or ""
    if not (
        keys.current(event.source, key)
        and event.sequence.isdecimal()
        and hash_holds(event)
        and fits(event_text(event.hash), key=key, signature=signature)
    ):
        return None
    return Head(
        source=event.source,
        sequence=int(event.sequence),
        hash=event.hash,
        event=event.id,
        time=event.time,
    )
