"""Looks up single events in the event log."""

import base64
import contextlib
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta

import nats.errors

from holdfast import ids
from holdfast.bus import jetstream, subjects
from holdfast.bus.bus import Bus
from holdfast.bus.errors import BusError
from holdfast.bus.stored_events import stored_messages
from holdfast.errors import HoldfastError
from holdfast.events import Envelope, MalformedEvent, decode_envelope
from holdfast.events.owed import Owed

CLOCKS_DIFFER = timedelta(days=1)
TIMEOUT = 2.0


async def published(bus: Bus, events: Sequence[Owed | Envelope]) -> dict[str, str]:
    """By id, the hashes of those events that the log has. Raises HoldfastError."""
    found: dict[str, str] = {}
    for kind in {one.type for one in events}:
        wanted = {one.id for one in events if one.type == kind}
        since, subject = min(map(made, wanted)) - CLOCKS_DIFFER, subjects.event(kind.split(".")[1])
        async for _, raw in stored_messages(bus, _unreadable, since=since, subject=subject):
            with contextlib.suppress(MalformedEvent):
                if (stored := decode_envelope(raw, place=subject)).id in wanted:
                    found.setdefault(stored.id, stored.hash)
    return found


async def hash_at(bus: Bus, sequence: int, event: Envelope) -> str | None:
    """The hash of the log's version of an event whose position is known. Raises HoldfastError."""
    call = f"STREAM.MSG.GET.{subjects.EVENT_STREAM}"
    try:
        reply = await jetstream.api(bus, call, {"seq": sequence}, timeout=TIMEOUT)
        return decode_envelope(base64.b64decode(reply["message"].get("data", "")), place=call).hash
    except BusError, MalformedEvent:  # the log may have dropped that position
        return (await published(bus, [event])).get(event.id)


def made(event: str) -> datetime:
    """The time in an event's id; long ago if it has none."""
    return ids.moment(event) or datetime(2000, 1, 1, tzinfo=UTC)


def _unreadable(_: int, error: nats.errors.Error) -> HoldfastError:
    cure = "it is tried again; if this lasts, start the nats-servers"
    return HoldfastError(f"cannot be read: {error!r}", place=subjects.EVENT_STREAM, cure=cure)
