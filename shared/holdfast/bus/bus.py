"""The bus: typed messages over NATS, at once or not at all.

Nothing is buffered. A message is handed to a live connection or refused with BusUnavailable; what
a broken connection still held is dropped with it (`holdfast.bus.transport`). Every request has a
deadline. Received messages are decoded here; those that do not decode go to `reject` and no
further. No request ends a service: if its handler raises, the asker gets RequestFailed.
"""

import asyncio
import contextlib
import copy
import logging
import ssl
from collections.abc import Awaitable, Callable, Mapping, Sequence
from pathlib import Path
from types import UnionType
from typing import Any, Protocol, Self, get_args, overload

import msgspec
import nats.errors
from nats.aio.msg import Msg

from holdfast.bus.connection import Connection, unavailable
from holdfast.bus.decoding import Bad, decode
from holdfast.bus.encoding import GZIP_MAGIC, encode, encode_small
from holdfast.bus.errors import (
    BadReply,
    BusError,
    BusTimeout,
    BusUnavailable,
    MessageTooLarge,
    RequestFailed,
)
from holdfast.bus.leader_changes import LeaderChanges
from holdfast.bus.parts import NEXT, Parts, fetch_whole
from holdfast.errors import HoldfastError
from holdfast.wire import MAX_EXPANDED_BYTES, MAX_MESSAGE_BYTES, Refused
from holdfast.wire.changes import changes, may_change
from holdfast.wire.message import Challenge

__all__ = [
    "BadReply",
    "Bus",
    "BusError",
    "BusTimeout",
    "BusUnavailable",
    "MessageTooLarge",
    "RequestFailed",
]

type Handler[T] = Callable[[T], Awaitable[msgspec.Struct | None]]
Gate = Callable[
    [str, Mapping[str, str], bytes, Any, Handler[Any]], Awaitable[msgspec.Struct | None]
]
"""Stands before a handler: subject, headers, body, the decoded request, and that handler."""

MAX_CONCURRENT = 256
"""Recovery holds its replies: each of 64 groups needs room for an order and its repetition."""
FLUSH_TIMEOUT = 10
MAX_QUEUED_MESSAGES = 4096
MAX_QUEUED_BYTES = 16 * 1024 * 1024
ACCEPTS_GZIP = {"Accept-Encoding": "gzip"}
"""The header of a request whose reply may be compressed. For 1.1.0: its askers do not send it."""
FAILED = "Holdfast-Failed"
"""The header of a `Refused` that stands for RequestFailed. Its value is the remedy."""
_log = logging.getLogger("holdfast.bus")
_challenge_decoder = msgspec.json.Decoder(Challenge)
_refused_decoder = msgspec.json.Decoder(Refused)


class Signer(Protocol):
    """See `holdfast.bus.requests`."""

    def headers(self, subject: str, body: bytes, challenge: str) -> dict[str, str]:
        """For a request; without a challenge, they ask for one."""


class Bus(Connection):
    """Typed messages on one connection."""

    def __init__(
        self,
        servers: Sequence[str],
        *,
        name: str,
        inbox: str = "_INBOX",
        seed: Path | None = None,
        tls: ssl.SSLContext | None = None,
        local: str | None = None,
    ) -> None:
        super().__init__(servers, name=name, inbox=inbox, seed=seed, tls=tls, local=local)
        self.leader_changes = LeaderChanges(self)
        self.signer: Signer | None = None
        """Signs every request that changes something."""
        self._parts = Parts()
        self._handlers: set[asyncio.Task[None]] = set()

    def signing_with(self, signer: Signer | None) -> Self:
        """The same connection, for requests with another signer."""
        other = copy.copy(self)
        other.signer = signer
        return other

    async def publish(self, subject: str, message: msgspec.Struct) -> None:
        """Send without an answer. Raises BusUnavailable at once when not connected."""
        await self.send(subject, self.encode(subject, message, small=True))

    def encode(self, subject: str, message: msgspec.Struct, *, small: bool = False) -> bytes:
        """Return the payload for `send`. Raises MessageTooLarge, after reporting it."""
        try:
            return (encode_small if small else encode)(message, subject)
        except MessageTooLarge as error:
            self.reject(subject, "oversized", f"not sent: {error.problem}")
            raise

    async def send(
        self, subject: str, payload: bytes, headers: dict[str, str] | None = None
    ) -> None:
        """Publish what `encode` has returned. Raises BusUnavailable."""
        self.require_connection(subject)
        try:
            await self.client.publish(subject, payload, headers=headers)
        except nats.errors.Error as error:
            raise unavailable(subject, error) from error

    @overload
    async def request[T](
        self, subject: str, message: msgspec.Struct, reply: type[T], *, timeout: float
    ) -> T: ...
    @overload
    async def request(
        self, subject: str, message: msgspec.Struct, reply: UnionType, *, timeout: float
    ) -> Any: ...
    async def request(
        self, subject: str, message: msgspec.Struct, reply: Any, *, timeout: float
    ) -> Any:
        """Ask and wait `timeout` seconds. Raises a BusError."""
        payload = self.encode(subject, message)
        if self.signer is not None and changes(subject, message):
            answer = await self._call_signed(self.signer, subject, payload, timeout)
        else:
            answer = await self.call(subject, payload, timeout=timeout, headers=ACCEPTS_GZIP)
        if remedy := (answer.headers or {}).get(FAILED):
            failure = decode(answer.data, _refused_decoder)
            raise RequestFailed(failure.reason, place=subject, cure=remedy)
        whole = await fetch_whole(self, subject, answer, timeout)
        decoded = decode(whole, msgspec.json.Decoder(reply))
        if isinstance(decoded, Bad):
            self.reject(subject, decoded.kind, decoded.reason)
            raise BadReply(decoded.reason, place=subject, cure="run one version on every place")
        return decoded

    async def _call_signed(
        self, signer: Signer, subject: str, payload: bytes, timeout: float
    ) -> Msg:
        """Signs one challenge at most: whoever got two signatures could have it done twice."""
        headers = signer.headers(subject, payload, "") | ACCEPTS_GZIP
        answer = await self.call(subject, payload, timeout=timeout, headers=headers)
        challenge = decode(answer.data, _challenge_decoder)
        if isinstance(challenge, Bad):
            return answer  # a refusal
        headers = signer.headers(subject, payload, challenge.challenge) | ACCEPTS_GZIP
        return await self.call(subject, payload, timeout=timeout, headers=headers)

    async def flush(self) -> None:
        """Return when the server has taken in all that was sent before, subscriptions too."""
        for _ in range(2):  # nats-py puts its PING before what it still holds: the second is behind
            await self.client.flush(FLUSH_TIMEOUT)

    async def subscribe[T](
        self, subject: str, kind: type[T] | UnionType, handler: Callable[[T], None]
    ) -> None:
        """Call `handler` for every message of `subject`, one after another."""
        decoder: msgspec.json.Decoder[Any] = msgspec.json.Decoder(kind)

        async def receive(message: Msg) -> None:
            decoded = self._accept(message, decoder)
            if decoded is not None:
                try:
                    handler(decoded)
                except Exception as error:
                    self.on_fault(error)

        await self._listen(subject, receive)

    async def serve[T](
        self,
        subject: str,
        kind: type[T] | UnionType,
        handler: Handler[T],
        gate: Gate | None = None,
    ) -> None:
        """Answer every request of `subject`; up to MAX_CONCURRENT at a time. None: no reply.

        Operators' requests that change something are served only behind a `gate`.
        """
        kinds: tuple[Any, ...] = get_args(kind) or (kind,)
        if gate is None and any(may_change(subject, one) for one in kinds):
            raise TypeError(f"{subject} takes changes: serve it with holdfast.bus.requests.Gate")
        decoder: msgspec.json.Decoder[Any] = msgspec.json.Decoder(kind)
        slots = asyncio.Semaphore(MAX_CONCURRENT)

        async def answer(message: Msg, request: T) -> None:
            headers = message.headers or {}
            try:
                if gate is None:
                    reply = await handler(request)
                else:
                    reply = await gate(message.subject, headers, message.data, request, handler)
                if reply is not None and message.reply:
                    await self._reply(message, reply)
            except BusUnavailable:
                pass  # the asker hears nothing and asks again
            except Exception as error:
                await self._fail_request(message, type(request).__name__, error)
            finally:
                slots.release()

        async def receive(message: Msg) -> None:
            if NEXT in (message.headers or ()):
                await self._send_part(message)
            elif (decoded := self._accept(message, decoder)) is not None:
                await slots.acquire()
                task = asyncio.create_task(answer(message, decoded))
                self._handlers.add(task)
                task.add_done_callback(self._handlers.discard)

        await self._listen(subject, receive)

    async def _reply(self, message: Msg, reply: msgspec.Struct) -> None:
        payload = msgspec.json.encode(reply)
        if len(payload) > MAX_MESSAGE_BYTES:  # in a thread, so that no lease ends meanwhile
            headers = message.headers or {}
            payload = await asyncio.to_thread(_encode_large, reply, message.subject, headers)
        await self.send(message.reply, *self._parts.first(payload))

    async def _send_part(self, message: Msg) -> None:
        if message.reply.startswith("_INBOX") and (part := self._parts.next(message.headers or {})):
            with contextlib.suppress(BusUnavailable):
                await self.send(message.reply, *part)

    async def _fail_request(self, message: Msg, request: str, error: Exception) -> None:
        """Report an error in the handling of a request, to the asker too."""
        receiver, remedy = self._name, "see the log of that service, and report the error"
        if isinstance(error, HoldfastError):
            problem, remedy = f"{error.place}: {error.problem}", error.cure
        else:  # its text could quote anything, so only the log has that
            problem = type(error).__name__
            _log.error("the handler of %s raised", request, exc_info=error)
        reason = f"{receiver} failed to handle {request}: {problem}"
        self.reject(message.subject, "unhandled", reason)
        if message.reply:
            with contextlib.suppress(BusError):
                headers = {FAILED: " ".join(remedy.split()) or "see the log of that service"}
                await self.send(message.reply, msgspec.json.encode(Refused(reason=reason)), headers)

    async def _listen(self, subject: str, receive: Callable[[Msg], Awaitable[None]]) -> None:
        await self.client.subscribe(
            subject,
            cb=receive,
            pending_msgs_limit=MAX_QUEUED_MESSAGES,
            pending_bytes_limit=MAX_QUEUED_BYTES,
        )

    def _accept[T](self, message: Msg, decoder: msgspec.json.Decoder[T]) -> T | None:
        # An answer would go there with the rights of this service. And a consumer, which can be
        # made to deliver stored text to any subject, sets a reply subject of its own.
        if message.reply and not message.reply.startswith("_INBOX"):
            self.reject(message.subject, "forged", "its reply subject is no inbox")
            return None
        decoded = decode(message.data, decoder)
        if isinstance(decoded, Bad):
            self.reject(message.subject, decoded.kind, decoded.reason)
            return None
        return decoded


def _encode_large(reply: msgspec.Struct, subject: str, headers: Mapping[str, str]) -> bytes:
    """Return a payload that the asker can read. Raises MessageTooLarge."""
    if ACCEPTS_GZIP.items() <= headers.items():
        return encode(reply, subject, MAX_EXPANDED_BYTES)
    payload = encode_small(reply, subject)
    if payload.startswith(GZIP_MAGIC):
        raise MessageTooLarge(
            "the reply is too large for the asker's version",
            place=subject,
            cure="use `holdfast` of the cluster's version",
        )
    return payload
