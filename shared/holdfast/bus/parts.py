"""Carries a reply that exceeds one payload even when it is compressed.

The receiver answers with the first part, and keeps the others for a while. The asker fetches them
one at a time, so heartbeats pass between them, and the bus needs no further permission.
"""

import asyncio
from collections.abc import Mapping
from secrets import token_hex

from nats.aio.msg import Msg

from holdfast.bus.connection import Connection
from holdfast.bus.errors import BadReply
from holdfast.wire import MAX_COMPRESSED_BYTES, MAX_EXPANDED_BYTES

NEXT = "Holdfast-Next-Part"
"""In a reply, the token of the part that follows. In a request, it asks for that part."""
KEPT_FOR = 30.0
MAX_KEPT = 8
"""Replies that are being fetched. The oldest makes room for another."""


class Parts:
    """The remainders of the replies that one connection has begun to send."""

    def __init__(self) -> None:
        self._remainders: dict[str, memoryview] = {}

    def first(self, payload: bytes | memoryview) -> tuple[bytes, dict[str, str] | None]:
        """Return the first part of a payload, with its headers, and keep the remainder."""
        if len(payload) <= MAX_COMPRESSED_BYTES:
            return bytes(payload), None
        if len(self._remainders) >= MAX_KEPT:
            del self._remainders[next(iter(self._remainders))]
        token = token_hex(16)
        self._remainders[token] = memoryview(payload)[MAX_COMPRESSED_BYTES:]
        asyncio.get_running_loop().call_later(KEPT_FOR, self._remainders.pop, token, None)
        return bytes(payload[:MAX_COMPRESSED_BYTES]), {NEXT: token}

    def next(self, headers: Mapping[str, str]) -> tuple[bytes, dict[str, str] | None] | None:
        """Return the part that a request asks for. None: another receiver has it, or nobody."""
        remainder = self._remainders.pop(headers[NEXT], None)
        return None if remainder is None else self.first(remainder)


async def fetch_whole(connection: Connection, subject: str, reply: Msg, timeout: float) -> bytes:
    """Return the whole payload of a reply. `timeout` is for each part. Raises a BusError."""
    payload = reply.data
    while token := (reply.headers or {}).get(NEXT):
        reply = await connection.call(subject, b"", timeout=timeout, headers={NEXT: token})
        payload += reply.data
        if not reply.data or len(payload) > MAX_EXPANDED_BYTES:
            raise BadReply("its parts do not end", place=subject, cure="see the receiver's log")
    return payload
