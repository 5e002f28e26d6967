"""Events from the bus: stored ones in order, through the loss of a server, and live ones.

Live events do not pass through JetStream, which may stall for seconds when its leader is lost.
"""

import asyncio
import contextlib
from collections import deque
from collections.abc import AsyncIterator
from datetime import UTC, datetime, timedelta

import nats.errors
from nats.aio.msg import Msg

from holdfast.bus.bus import Bus
from holdfast.bus.stored_events import stored_messages
from holdfast.bus.subjects import EVENT_STREAM, EVENTS
from holdfast.client.connection import Unreachable

NOTICED_WITHIN = timedelta(seconds=30)
"""At most so long before a loss is noticed the last event came; clocks may differ a little."""
TRY_AGAIN = 2.0
MAX_WAITING = 20_000
"""Live events kept while the past is printed; older ones are dropped and can be replayed."""


async def replay(
    bus: Bus, since: datetime | None = None, subject: str = EVENTS
) -> AsyncIterator[bytes]:
    """Every stored event in order, as published, up to now. Raises Unreachable.

    `subject`: that of one type of events only.
    """
    async for _, raw in stored_messages(bus, _unreachable, since=since, subject=subject):
        yield raw


def _unreachable(_: int, error: Exception) -> Unreachable:
    lost = isinstance(error, nats.errors.OutboundBufferLimitError)  # nothing is buffered
    why = "not connected to the bus" if lost else repr(error)
    return Unreachable(
        f"the record of events cannot be read now: {why}",
        place=f"stream {EVENT_STREAM}",
        cure="try again in ten seconds; if it lasts, are most nats-servers running?",
    )


class Live:
    """Events as they happen, from the moment `open` returns, whatever servers come and go.

    What was published while there was no connection is read from the record afterwards; some of
    it may come twice.
    """

    def __init__(self, bus: Bus) -> None:
        self._bus = bus
        self._waiting: deque[bytes] = deque(maxlen=MAX_WAITING)
        self._arrived = asyncio.Event()
        self._opened = datetime.now(UTC)
        self._missing_since: datetime | None = None
        self._catching_up: asyncio.Task[None] | None = None
        self._failure: BaseException | None = None

    async def open(self) -> None:
        """Begin to listen."""
        self._bus.on_disconnected.append(self._lost)
        self._bus.on_connected.append(self._found)
        self._bus.on_fault = self._failed
        await self._bus.client.subscribe(EVENTS, cb=self._receive)
        with contextlib.suppress(nats.errors.Error):  # a lost connection subscribes again
            await self._bus.flush()

    async def events(self) -> AsyncIterator[bytes]:
        """What arrived and what will, without end. Raises Unreachable if that is for good."""
        while True:
            await self._arrived.wait()
            self._arrived.clear()
            while self._waiting:
                yield self._waiting.popleft()
            if self._failure is not None:
                raise Unreachable(
                    f"the connection is closed for good: {self._failure}",
                    place="the bus",
                    cure="is the operator's key still known to the nats-servers?",
                )

    async def _catch_up(self) -> None:
        """Read what was missed, as soon as the record can be read; what is live goes on beside."""
        while (since := self._missing_since) is not None:
            self._missing_since = None
            try:
                async for raw in replay(self._bus, since):
                    self._take(raw)
            except Unreachable:
                self._missing_since = since
                await asyncio.sleep(TRY_AGAIN)

    def _lost(self) -> None:
        noticed = datetime.now(UTC) - NOTICED_WITHIN
        self._missing_since = self._missing_since or max(noticed, self._opened)

    def _found(self) -> None:
        if self._catching_up is None or self._catching_up.done():
            self._catching_up = asyncio.create_task(self._catch_up(), name="missed events")

    def _failed(self, error: BaseException) -> None:
        self._failure = error
        self._arrived.set()

    async def _receive(self, message: Msg) -> None:
        self._take(message.data)

    def _take(self, raw: bytes) -> None:
        self._waiting.append(raw)
        self._arrived.set()
