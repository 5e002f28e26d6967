"""Reads stored events in order, also while the stream's servers come and go."""

import asyncio
from collections.abc import AsyncIterator, Callable
from datetime import datetime

import nats.errors
from nats.js.api import AckPolicy, ConsumerConfig, DeliverPolicy

from holdfast.bus.bus import Bus
from holdfast.bus.subjects import EVENT_STREAM, EVENTS
from holdfast.clock import monotonic
from holdfast.errors import HoldfastError
from holdfast.local.stopping import cancellable

RETRY_FOR = 15.0
"""Seconds without any progress. The loss of a server has been seen to cost a stream 4 to 9."""
PAUSE = 0.5
BATCH = 500
TIMEOUT = 10.0
FORGET_AFTER = 30.0
GivenUp = Callable[[int, nats.errors.Error], HoldfastError]
"""What is raised in the end: made of the sequence that was to be read, and why it was not."""


class RetryWindow:
    """Of one reader; it begins anew with everything that is read."""

    def __init__(self, seconds: float = RETRY_FOR) -> None:
        self._seconds = seconds
        self._until = monotonic() + seconds

    def renew(self) -> None:
        """Something was read."""
        self._until = monotonic() + self._seconds

    async def lasts(self) -> bool:
        """Pause before another attempt; False: it is over, and the failure final."""
        if monotonic() >= self._until:
            return False
        await asyncio.sleep(PAUSE)
        return True


async def stored_messages(
    bus: Bus,
    given_up: GivenUp,
    *,
    first: int = 1,
    since: datetime | None = None,
    last: int | None = None,
    subject: str = EVENTS,
) -> AsyncIterator[tuple[int, bytes]]:
    """Sequence and bytes of every event, from `since`, else from `first` on, through `last`.

    `subject`: that of one type of events; then there is no `last`.

    Without `last` it ends where the stream ends now. Raises what `given_up` makes.
    """
    following, retries = first, RetryWindow()
    while last is None or following <= last:
        try:
            async for sequence, raw in _from(bus, following, since, last, subject):
                following, since = sequence + 1, None
                retries.renew()
                yield sequence, raw
            return
        except nats.errors.Error as error:
            # The consumer's server may have gone: another one continues where this one ended.
            if not await retries.lasts():
                raise given_up(following, error) from error


async def _from(
    bus: Bus, first: int, since: datetime | None, last: int | None, subject: str
) -> AsyncIterator[tuple[int, bytes]]:
    """By one consumer, which is lost with its server."""
    config = ConsumerConfig(
        deliver_policy=DeliverPolicy.BY_START_TIME if since else DeliverPolicy.BY_START_SEQUENCE,
        opt_start_seq=None if since else first,
        opt_start_time=since,
        ack_policy=AckPolicy.NONE,
        inactive_threshold=FORGET_AFTER,
        mem_storage=True,
        num_replicas=1,
    )
    js = bus.jetstream(timeout=TIMEOUT)
    consumer = await js.pull_subscribe(subject, stream=EVENT_STREAM, config=config)
    try:
        if last is None:
            left = (await consumer.consumer_info()).num_pending or 0
        else:
            left = last - first + 1
        while left > 0:
            with cancellable():
                messages = await consumer.fetch(min(BATCH, left), timeout=TIMEOUT)
            for message in messages:
                at = message.metadata.sequence.stream
                # A replica that is behind has nothing pending, but has not come to `last`.
                left = message.metadata.num_pending if last is None else last - at
                yield at, message.data
    finally:
        if bus.connected:
            await consumer.unsubscribe()
