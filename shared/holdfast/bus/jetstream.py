"""JetStream calls in the open: each is one request, so permissions can name exactly these subjects.

A refusal by the server (StoreRefused: nothing happened) is told apart from silence (BusTimeout:
it may have happened).
"""

import contextlib
from typing import Any

import msgspec

from holdfast.bus import reserved
from holdfast.bus.bus import Bus
from holdfast.bus.errors import BadReply, BusError, Conflict, StoreRefused
from holdfast.bus.subjects import stream_of

_WRONG_REVISION = (10071, 10164)
_NO_REVISION = ": 0"
"""JetStream gives the revision that it has found only at the end of its description."""
_READS = ("STREAM.INFO.", "STREAM.MSG.GET.")
"""Calls that a stream's leader answers. Others may themselves cause an election."""


async def publish(
    bus: Bus, subject: str, payload: bytes, *, headers: dict[str, str], timeout: float
) -> int:
    """Store one message; returns its sequence in the stream. Raises a BusError."""
    return (await store(bus, subject, payload, headers=headers, timeout=timeout))[0]


async def store(
    bus: Bus, subject: str, payload: bytes, *, headers: dict[str, str], timeout: float
) -> tuple[int, bool]:
    """As `publish`, and whether the stream had a message with that Nats-Msg-Id already."""
    async with bus.leader_changes.same_leader(stream_of(subject)):
        answer = await bus.call(subject, payload, headers=headers, timeout=timeout)
    reply = _checked(subject, answer.data)
    sequence = reply.get("seq")
    if not isinstance(sequence, int) or "stream" not in reply:
        raise _not_jetstream(subject)
    return sequence, bool(reply.get("duplicate"))


async def compare_and_set(
    bus: Bus, subject: str, payload: bytes, revision: int, *, timeout: float
) -> int:
    """Write a key that still stands at `revision` (0: it must not exist); the new revision.

    Raises Conflict, StoreRefused or BusUnavailable (not written), or BusTimeout: it may have been.
    """
    headers = {"Nats-Expected-Last-Subject-Sequence": str(revision)}
    try:
        address = reserved.subject(subject)
        return await publish(bus, address, payload, headers=headers, timeout=timeout)
    except StoreRefused as error:
        if error.code not in _WRONG_REVISION:
            raise
        if revision and error.description.endswith(_NO_REVISION):
            # No key is ever deleted, so the leader's replica is damaged. Another one has the key.
            with contextlib.suppress(BusError):
                await api(bus, f"STREAM.LEADER.STEPDOWN.{stream_of(subject)}", {}, timeout=timeout)
        raise Conflict(
            f"not at revision {revision} any more",
            place=subject,
            cure="take the newer record into account and decide again",
        ) from error


async def api(bus: Bus, call: str, request: dict[str, Any], *, timeout: float) -> dict[str, Any]:
    """One call of the JetStream API, `$JS.API.<call>`. Raises a BusError."""
    subject = f"$JS.API.{call}"
    stream = call.rpartition(".")[2] if call.startswith(_READS) else ""
    async with bus.leader_changes.same_leader(stream):
        answer = await bus.call(
            subject, msgspec.json.encode(request) if request else b"", timeout=timeout
        )
    return _checked(subject, answer.data)


def _checked(subject: str, raw: bytes) -> dict[str, Any]:
    try:
        reply = msgspec.json.decode(raw, type=dict[str, Any])
    except msgspec.DecodeError as error:
        raise _not_jetstream(subject) from error
    refusal = reply.get("error")
    if refusal is not None:
        raise StoreRefused(
            f"JetStream refused: {refusal.get('description')} ({refusal.get('err_code')})",
            place=subject,
            cure="see `nats stream report` and the log of nats-server",
            code=int(refusal.get("err_code", 0)),
            description=str(refusal.get("description")),
        )
    return reply


def _not_jetstream(subject: str) -> BadReply:
    return BadReply(
        "the answer is not JetStream's",
        place=subject,
        cure="who else may subscribe to this subject? check the permissions",
    )
