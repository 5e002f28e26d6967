"""What external programs read: a consumer of the event log for each, and the last values.

The leading decider creates the consumers, because a user who may create them can have the server
send anything anywhere.

Only the leading decider writes last values, by compare-and-set, so one that was deposed and does
not know it yet changes nothing. Readers fetch them with one direct get; no decision uses them.
"""

import base64
import contextlib

import nats.errors

from holdfast.bus import jetstream, reserved, subjects
from holdfast.bus.bus import Bus
from holdfast.bus.errors import StoreRefused
from holdfast.bus.streams import CALL_TIMEOUT, ensure_states
from holdfast.bus.subjects import EVENT_STREAM, READER_CONSUMER
from holdfast.events import CONTENT_TYPE

ACK_WAIT_NS = 30 * 10**9
MAX_ACK_PENDING = 1000
TIMEOUT = 2.0
LAST_VALUE_LINGERS = 5
"""Seconds for which the server keeps the last value of what was removed."""
_NOTHING_THERE = 10037


async def ensure(bus: Bus, voters: int) -> None:
    """Make the stream of last values and the consumer, if they are missing. Raises a BusError."""
    await ensure_states(bus, voters)
    config = {
        "durable_name": READER_CONSUMER,
        "description": "for programs that connect as reader",
        "deliver_policy": "new",
        "ack_policy": "explicit",
        "ack_wait": ACK_WAIT_NS,
        "max_ack_pending": MAX_ACK_PENDING,
        "replay_policy": "instant",
    }
    await jetstream.api(
        bus,
        f"CONSUMER.DURABLE.CREATE.{EVENT_STREAM}.{READER_CONSUMER}",
        {"stream_name": EVENT_STREAM, "config": config},
        timeout=CALL_TIMEOUT,
    )


async def kept_entities(bus: Bus) -> set[str]:
    """Return the entities that have a last value. Raises a BusError."""
    call, request = f"STREAM.INFO.{subjects.STATE_STREAM}", {"subjects_filter": subjects.STATES}
    kept = (await jetstream.api(bus, call, request, timeout=TIMEOUT))["state"].get("subjects", ())
    return {"/".join(subject.split(".")[2:]) for subject in kept}


async def read_last_value(bus: Bus, entity: str) -> tuple[bytes | None, int]:
    """The last value and its revision; None and 0: there is none. Raises a BusError."""
    request = {"last_by_subj": subjects.state(entity)}
    call = f"STREAM.MSG.GET.{subjects.STATE_STREAM}"
    try:
        answer = await jetstream.api(bus, call, request, timeout=TIMEOUT)
    except StoreRefused as error:
        if error.code != _NOTHING_THERE:
            raise
        return None, 0
    message = answer["message"]
    return base64.b64decode(message.get("data", "")), int(message["seq"])


async def write_last_value(
    bus: Bus, entity: str, value: bytes, revision: int, *, last: bool = False
) -> int:
    """Replace the value at `revision`, and return the new revision. Raises a BusError.

    With `last`, the server drops the value after a few seconds, since nobody may delete one.
    """
    plain, content = subjects.state(entity), {"Content-Type": CONTENT_TYPE}
    headers = {"Nats-Expected-Last-Subject-Sequence": str(revision), **content}
    if last:
        headers["Nats-TTL"] = str(LAST_VALUE_LINGERS)
    address = reserved.subject(plain)
    written = await jetstream.publish(bus, address, value, headers=headers, timeout=TIMEOUT)
    with contextlib.suppress(nats.errors.Error):  # subscribers may miss a message
        await bus.client.publish(plain, value, headers=content)
    return written
