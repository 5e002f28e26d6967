"""Following a bucket: every current value, then every change, in order, across reconnects.

Runs on an ephemeral push consumer with idle heartbeats. When deliveries skip, or heartbeats stop,
it makes a new consumer that starts after the last revision seen: so values arrive at least once
and in order, though not necessarily at once.
"""

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Callable
from typing import Any

from nats.aio.msg import Msg
from nats.aio.subscription import Subscription
from nats.errors import Error
from nats.errors import TimeoutError as NoMessage

from holdfast import ids
from holdfast.bus import jetstream
from holdfast.bus.bus import Bus, BusError
from holdfast.local.stopping import cancellable

CALL_TIMEOUT = 2.0
HEARTBEAT = 1.0
SILENCE = 3.0
INACTIVE = 10.0
BACKOFF = (0.1, 0.2, 0.5, 1.0, 2.0)
PLACEMENTS = 20
"""How many consumers are made at most, to get one on a certain replica."""
_CURRENT_VALUES: dict[str, object] = {"deliver_policy": "last_per_subject"}
_NS = 10**9
_log = logging.getLogger("holdfast.watch")

Receive = Callable[[str, bytes, int], None]
"""Takes key, value and revision."""


class Watch:
    """One follower of one bucket."""

    def __init__(
        self,
        bus: Bus,
        bucket: str,
        receive: Receive,
        loaded: Callable[[], None],
        deleted: Callable[[str, int], None],
    ) -> None:
        self._bus, self._bucket, self._receive, self._loaded = bus, bucket, receive, loaded
        self._deleted = deleted
        self._seen = 0
        self._attempt = 0

    async def run(self) -> None:
        """Follow until cancelled. An error of `receive` ends it."""
        while True:
            await self._bus.ready.wait()
            try:
                await self._follow()
            except (BusError, Error) as error:
                level = logging.WARNING if self._attempt == 3 else logging.DEBUG
                _log.log(level, "watch of %s starts again: %s", self._bucket, error)
            await asyncio.sleep(BACKOFF[min(self._attempt, len(BACKOFF) - 1)])
            self._attempt += 1

    async def _follow(self) -> None:
        """Follow one consumer, from its making until it skips or falls silent."""
        start: dict[str, object] = _CURRENT_VALUES
        if self._seen:
            start = {"deliver_policy": "by_start_sequence", "opt_start_seq": self._seen + 1}
        async with _consumer(self._bus, self._bucket, start) as (inbox, created):
            if not self._seen and _hides_its_values(created):
                return
            if not created.get("num_pending"):
                self._loaded()
            await self._deliver(inbox, caught_up=not created.get("num_pending"))

    async def _deliver(self, inbox: Subscription, *, caught_up: bool) -> None:
        """Hand on what a consumer delivers, but its backlog only when all of that has come.

        A replica skips a record that is damaged on its disk, or stops there. The consumer then
        falls idle before its backlog has ended, and the next one may get another replica.
        """
        expected = 1
        held: list[Msg] = []
        while True:
            try:
                with cancellable():
                    message = await inbox.next_msg(timeout=SILENCE)
            except NoMessage:
                return
            if _is_heartbeat(message):
                if not caught_up or _last_delivered(message) >= expected:
                    return
                continue
            if message.metadata.sequence.consumer != expected:
                return
            expected += 1
            held.append(message)
            last = message.metadata.num_pending == 0
            if caught_up := caught_up or last:
                self._attempt = 0
                for record in held:
                    self._take(record, record.metadata.sequence.stream)
                held.clear()
            if last:
                self._loaded()

    def _take(self, message: Msg, revision: int) -> None:
        if revision <= self._seen:
            return
        self._seen = revision
        key = message.subject.removeprefix(f"$KV.{self._bucket}.")
        if message.headers and "KV-Operation" in message.headers:
            self._bus.reject(message.subject, "forged", "records are never deleted")
            self._deleted(key, revision)
            return
        self._receive(key, message.data, revision)


async def replica_is_damaged(bus: Bus, bucket: str, server: str) -> bool | None:
    """Whether the replica on `server` has a current value that it cannot read.

    The result is None if that could not be found out. Raises BusError.
    """
    # JetStream puts each consumer on a replica of its own choice.
    for _ in range(PLACEMENTS):
        with contextlib.suppress(Error):
            settings = _CURRENT_VALUES | {"headers_only": True}
            async with _consumer(bus, bucket, settings) as (inbox, created):
                if created.get("cluster", {}).get("leader", server) == server:
                    promised = created.get("num_pending", 0)
                    return _hides_its_values(created) or await _ends_early(inbox, promised)
    return None


def _hides_its_values(created: dict[str, Any]) -> bool:
    """Whether a new consumer of the current values has none, although the bucket was written.

    No key is ever deleted. A replica with a damaged record can answer so.
    """
    return not created.get("num_pending") and created.get("delivered", {}).get("stream_seq", 0) > 0


async def _ends_early(inbox: Subscription, promised: int) -> bool:
    """Whether a consumer falls idle before it has sent as many values as it has promised."""
    for _ in range(promised):
        with cancellable():
            message = await inbox.next_msg(timeout=SILENCE)
        if _is_heartbeat(message):
            return _last_delivered(message) < promised
    return False


@contextlib.asynccontextmanager
async def _consumer(
    bus: Bus, bucket: str, settings: dict[str, object]
) -> AsyncIterator[tuple[Subscription, dict[str, Any]]]:
    """The deliveries of a new consumer, and what JetStream says of it."""
    client, name, stream = bus.client, ids.uuid7(), f"KV_{bucket}"
    inbox = await client.subscribe(client.new_inbox())
    config = settings | {
        "name": name,
        "filter_subject": f"$KV.{bucket}.>",
        "deliver_subject": inbox.subject,
        "ack_policy": "none",
        "idle_heartbeat": int(HEARTBEAT * _NS),
        "inactive_threshold": int(INACTIVE * _NS),
        "mem_storage": True,
        "num_replicas": 1,
    }
    request = {"stream_name": stream, "config": config, "action": "create"}
    try:
        call = f"CONSUMER.CREATE.{stream}.{name}"
        yield inbox, await jetstream.api(bus, call, request, timeout=CALL_TIMEOUT)
    finally:
        if not client.is_closed:
            await inbox.unsubscribe()


def _is_heartbeat(message: Msg) -> bool:
    return not message.reply.startswith("$JS.ACK.")


def _last_delivered(heartbeat: Msg) -> int:
    """The consumer's last sequence according to an idle heartbeat; 0 when it does not say."""
    return int((heartbeat.headers or {}).get("Nats-Last-Consumer", "0"))
