"""Reads the record in order, and keeps what follows from it in a file for the next start.

The file only saves time: without it, the same is learned from the record again. Events are fetched
by their numbers, because a user who may create consumers can have the server send anything
anywhere.
"""

import asyncio
import base64
import logging
from collections.abc import Callable
from pathlib import Path

import msgspec

from holdfast import clock
from holdfast.bus import jetstream
from holdfast.bus.bus import Bus
from holdfast.bus.errors import BusUnavailable, StoreRefused
from holdfast.bus.subjects import EVENT_STREAM
from holdfast.config.model import ClusterFile
from holdfast.events import Envelope, MalformedEvent, decode_envelope
from holdfast.local.files import replace_durably
from holdfast.notifier.core import times
from holdfast.notifier.core.learning import learn
from holdfast.notifier.core.troubles import Knowledge
from holdfast.notifier.shell.delivered import MemoryLost
from holdfast.notifier.shell.intake import LOOK_BACK

TIMEOUT = 5.0
BATCH = 64
MOST_AT_FIRST = 100_000
"""Events that a notifier without a file reads back."""
MOST_KEPT = 1024
"""Events that stay in memory for the second reader, `HeadKeeper`."""
SAVE_EVERY = 60.0
_NOTHING_THERE = 10037
_log = logging.getLogger("holdfast.notifier")


class Saved(msgspec.Struct, kw_only=True):
    """The content of the file."""

    known: Knowledge
    stream: str = ""
    """When the stream was created: one that is made anew counts from 1 again."""
    position: int = 0
    """The number of the last event that was read."""
    cut_off: str = ""
    """The key of the message that the record cannot be read, until its end is told."""
    direct: list[Envelope] = []
    """Messages that do not go through the record, until every channel is done with them."""
    rebuilt_at: int = 0
    """The epoch of the rebuild from which the stream stems."""
    abandoned: list[str] = []
    """The keys of the messages from before that rebuild, until their end is told."""


class Record:
    """The event stream, as far as this notifier has read it."""

    def __init__(
        self, bus: Bus, path: Path, cluster: Callable[[], ClusterFile], rebuilt_at: int = 0
    ) -> None:
        self._bus, self._path, self._cluster = bus, path, cluster
        self.saved = _load(path, rebuilt_at)
        self._reading, self._writing = asyncio.Lock(), asyncio.Lock()
        self._written: int | None = None
        self._write_at = 0.0
        self._kept: dict[tuple[str, int], Envelope] = {}

    @property
    def known(self) -> Knowledge:
        """What follows from the events that were read."""
        return self.saved.known

    def leader(self) -> str:
        """Return the source of the decider that was elected last; empty if none is known."""
        return self.known.leader.source if self.known.leader else ""

    def now(self) -> float:
        """Return the time with which those in `known` may be compared, until the next `await`."""
        return times.follow(self.known, clock.read())

    async def catch_up(self) -> None:
        """Read every event that was stored before this call. Raises a BusError."""
        async with self._reading:
            saved, asked = self.saved, clock.monotonic()
            info = await jetstream.api(
                self._bus, f"STREAM.INFO.{EVENT_STREAM}", {}, timeout=TIMEOUT
            )
            if info.get("cluster", {}).get("replicas") and not info["cluster"].get("leader"):
                # A server without a majority still answers, from a replica that gets no events.
                cure = "bring a majority of the voters back"
                raise BusUnavailable("it has no leader", place=EVENT_STREAM, cure=cure)
            first, last = info["state"]["first_seq"], info["state"]["last_seq"]
            if saved.stream != info["created"]:
                saved.stream, saved.position = info["created"], max(0, last - MOST_AT_FIRST)
            if saved.position > last:  # these numbers will be given to other events
                self._kept.clear()
            saved.position = min(max(saved.position, first - 1), last)
            batch = 1  # a server that does not permit it logs each request
            while saved.position < last:
                numbers = range(saved.position + 1, min(saved.position + batch, last) + 1)
                batch = BATCH
                for found in await asyncio.gather(*map(self.get, numbers), return_exceptions=True):
                    if isinstance(found, BaseException):
                        raise found
                    if found is not None:
                        learn(saved.known, self._cluster(), found, self.now())
                        self._kept[saved.stream, saved.position + 1] = found
                        if len(self._kept) > MOST_KEPT:
                            del self._kept[next(iter(self._kept))]
                    saved.position += 1
            saved.known.read_at = self.now() - (clock.monotonic() - asked)

    async def again(self, stream: str, number: int) -> Envelope | None:
        """As `get`, but once from memory if `catch_up` has just read the event."""
        return self._kept.pop((stream, number), None) or await self.get(number)

    async def save_if_due(self) -> None:
        """Write the file now and then. Raises MemoryLost."""
        if self._written != self.saved.position and clock.monotonic() >= self._write_at:
            await self.save()

    async def save(self) -> None:
        """Write the file. Raises MemoryLost."""
        async with self._writing:
            self._written, self._write_at = self.saved.position, clock.monotonic() + SAVE_EVERY
            try:
                await asyncio.to_thread(
                    replace_durably, self._path, msgspec.json.encode(self.saved)
                )
            except OSError as error:
                raise MemoryLost(
                    f"cannot remember the open troubles: {error.strerror}",
                    place=str(self._path),
                    cure="make room on this disk, and the state folder writable",
                ) from error

    async def get(self, number: int) -> Envelope | None:
        """None for an event that a full stream has dropped, or for what is no event."""
        call = f"STREAM.MSG.GET.{EVENT_STREAM}"
        try:
            answer = await jetstream.api(self._bus, call, {"seq": number}, timeout=TIMEOUT)
            return decode_envelope(base64.b64decode(answer["message"].get("data", "")), place=call)
        except StoreRefused as error:
            if error.code != _NOTHING_THERE:
                raise
        except MalformedEvent:
            pass  # the intake reports it
        return None


class _Stamp(msgspec.Struct):
    rebuilt_at: int | None = None
    """None in a stored file from before this field, which no rebuild has left in place."""


def _load(path: Path, rebuilt_at: int) -> Saved:
    now = clock.read()
    known = Knowledge(began=now.wall - LOOK_BACK.total_seconds(), clocks=now)
    fresh = Saved(known=known, rebuilt_at=rebuilt_at)
    try:
        content = path.read_bytes()
        saved = msgspec.json.decode(content, type=Saved)
        if msgspec.json.decode(content, type=_Stamp).rebuilt_at in (None, rebuilt_at):
            saved.rebuilt_at = rebuilt_at
            return saved
        told = [key for key, trouble in saved.known.troubles.items() if trouble.told]
        fresh.abandoned = [*saved.abandoned, *told, *filter(None, [saved.cut_off])]
    except FileNotFoundError:
        pass
    except (OSError, ValueError, msgspec.DecodeError) as error:
        _log.warning("%s cannot be used, so the record is read again: %s", path, error)
    return fresh
