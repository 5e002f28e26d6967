"""Takes events from the stream, through the durable consumer that all notifiers share.

One notifier at a time receives events, because two would send them out of order. A message is
acknowledged when every channel is done with its event, and is marked as in progress until then. If
this notifier ends, the server gives the message to the next one.
"""

import asyncio
import contextlib
import dataclasses
import logging
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any, Protocol

import msgspec
import nats.errors
import nats.js.errors
from nats.aio.msg import Msg
from nats.js.api import AckPolicy, ConsumerConfig, DeliverPolicy, Header, PriorityPolicy
from nats.js.client import JetStreamContext

from holdfast.bus.bus import Bus
from holdfast.bus.subjects import EVENT_STREAM
from holdfast.events import Envelope, EventData, MalformedEvent, decode_data, decode_envelope
from holdfast.events.notices import NoticeIssued
from holdfast.notifier.core.ordering import TakeoverGate
from holdfast.notifier.shell.delivery import MAX_WAITING, Ticket

CONSUMER = "notifier"
ACK_WAIT = 30.0
MAX_ACK_PENDING = 2 * MAX_WAITING
"""More than can wait for a channel, so that one which takes nothing never keeps events from others.
"""
BATCH = 32
GATHER = 0.1
"""Seconds after the last pending event. Each fetch costs every server a synced write."""
FETCH_TIMEOUT = 5.0
REST_WITHIN = 0.5
STAND_BY = 10.0
"""Seconds after the last request of the notifier at work when another one takes its place."""
SETTINGS: dict[str, Any] = {
    "max_ack_pending": MAX_ACK_PENDING,
    "priority_policy": PriorityPolicy.PINNED,
    "priority_timeout": STAND_BY,
    "priority_groups": [CONSUMER],
}
UNPIN_SUBJECT = f"$JS.API.CONSUMER.UNPIN.{EVENT_STREAM}.{CONSUMER}"
UNPIN = msgspec.json.encode({"group": CONSUMER})
TRY_AGAIN = 1.0
LOOK_BACK = timedelta(minutes=10)
_log = logging.getLogger("holdfast.notifier")


class Recipient(Protocol):
    """What events are passed to."""

    def offer(self, ticket: Ticket) -> None:
        """Take an event, and mark the ticket done when finished with it."""
        ...


class Intake:
    """Feeds the channels. `wanted` says which events; `reject` takes what is no event.

    Messages to people go to `notices` instead. `pinned` is told the pin that events come with.
    """

    def __init__(
        self,
        bus: Bus,
        deliveries: Sequence[Recipient],
        wanted: Callable[[EventData | None], bool],
        reject: Callable[[str, str, str], None],
        notices: Sequence[Recipient] = (),
        pinned: Callable[[str], None] = lambda _pin: None,
    ) -> None:
        self._bus, self._deliveries, self._notices = bus, deliveries, notices
        self._wanted, self._reject, self._pinned = wanted, reject, pinned
        self._open: dict[Ticket, Msg] = {}
        self._settled: asyncio.Queue[Msg] = asyncio.Queue()
        self._gate: TakeoverGate[Msg] = TakeoverGate(owed=0, until=0.0)
        self._seen = 0
        """How many deliveries the consumer had counted with the last that came here."""
        self._at_work = False
        self._unread: JetStreamContext.PullSubscription | None = None
        """Of a work that was ended: what had come by then, nobody has seen."""
        self._fetch: asyncio.Task[list[Msg]] | None = None
        """Until its messages are taken. It outlives the work: cancelled, it drops what it has."""
        self._waiting: asyncio.Timeout | None = None

    @property
    def at_work(self) -> bool:
        """Whether the server last gave events to this notifier, rather than to another."""
        return self._at_work

    def ask_again(self) -> None:
        """Give up the open request for events, which the server does not have."""
        if self._waiting is not None and self._waiting.when() is None:
            self._waiting.reschedule(_now())

    async def run(self) -> None:
        """Take events until cancelled; waits for the stream and comes back after every loss."""
        logged = False
        while True:
            try:
                await self._consume()
            except nats.errors.Error as error:
                if not logged:
                    _log.warning("the record cannot be followed yet, retrying: %r", error)
                logged = True
            await asyncio.sleep(TRY_AGAIN)

    async def acknowledge(self) -> None:
        """Acknowledge what is settled, until cancelled. A lost one means a repetition, no more."""
        while True:
            message = await self._settled.get()
            try:
                await message.ack()
            except nats.errors.Error as error:
                _log.info("not acknowledged, it will come again: %r", error)

    async def keep(self) -> None:
        """Tell the server of the work still in progress, until cancelled."""
        while True:
            await asyncio.sleep(ACK_WAIT / 3)
            for message in [*self._open.values(), *self._gate.held]:
                try:
                    await message.in_progress()
                except nats.errors.Error:
                    break  # not connected: what is open comes again and is known then

    async def give_back(self) -> None:
        """Let the next notifier have at once what is not done; the channels' work has ended."""
        try:
            for message in [*self._open.values(), *self._gate.held, *await self._rest()]:
                await message.nak()
            if self._at_work:
                await self._bus.client.publish(UNPIN_SUBJECT, UNPIN)
        except nats.errors.Error:
            pass  # it comes again by itself, later

    async def _rest(self) -> list[Msg]:
        if self._unread is None or not self._bus.connected:
            return []
        rest: list[Msg] = []
        try:
            if self._fetch is not None:
                with contextlib.suppress(TimeoutError):
                    rest += await asyncio.wait_for(self._fetch, REST_WITHIN)
            with contextlib.suppress(TimeoutError):
                rest += await self._unread.fetch(2 * BATCH, timeout=REST_WITHIN)
        finally:
            await self._unread.unsubscribe()
        return rest

    async def _consume(self) -> None:
        js = self._bus.jetstream(timeout=FETCH_TIMEOUT)
        await _ensure_consumer(js)
        subscription = await js.pull_subscribe_bind(
            CONSUMER, stream=EVENT_STREAM, priority_group=CONSUMER
        )
        # As many as are there: a request for more waits for them until its time is over.
        there = 1
        try:
            while self._bus.connected:
                for held in self._gate.poll(_now()):
                    self._take(held)
                self._fetch = asyncio.create_task(self._fetch_from(subscription, there))
                self._fetch.add_done_callback(lambda done: done.cancelled() or done.exception())
                try:
                    messages = await asyncio.shield(self._fetch)
                except TimeoutError:  # nats-py raises its own or asyncio's
                    there = 1
                    continue
                finally:
                    self._at_work = subscription.pin_id is not None
                if not messages:  # the server ended the request early, as when a leader changes
                    continue
                if subscription.pin_id is not None:
                    self._pinned(subscription.pin_id)
                elif Header.PIN_ID in (messages[-1].headers or {}):
                    # nats-py misses the pin of a message that came between two fetches, and
                    # nobody would get events until that pin has expired.
                    await self._bus.client.publish(UNPIN_SUBJECT, UNPIN)
                there = max(1, min(BATCH, messages[-1].metadata.num_pending or 0))
                await self._close_gate(js, messages)
                self._fetch = None
                for message in messages:
                    number = message.metadata.sequence.stream
                    for next_ in self._gate.take(number, message, again=_again(message)):
                        self._take(next_)
                if not messages[-1].metadata.num_pending:
                    await asyncio.sleep(GATHER)
        except asyncio.CancelledError:
            self._unread = subscription
            raise
        finally:
            if self._bus.connected and self._unread is None:
                await subscription.unsubscribe()

    async def _fetch_from(
        self, subscription: JetStreamContext.PullSubscription, batch: int
    ) -> list[Msg]:
        async with asyncio.timeout(None) as self._waiting:
            try:
                return await subscription.fetch(batch, timeout=FETCH_TIMEOUT)
            finally:
                self._waiting = None

    async def _close_gate(self, js: JetStreamContext, messages: list[Msg]) -> None:
        """If others were given events since the last ones here, what they did not finish is first,
        unless they still work on it."""
        deliveries = [message.metadata.sequence.consumer for message in messages]
        missed, self._seen = deliveries[0] > self._seen + 1, deliveries[-1]
        if not missed:
            return
        try:
            pending = (await js.consumer_info(EVENT_STREAM, CONSUMER)).num_ack_pending or 0
        except nats.errors.Error as error:
            _log.warning("not known whether another notifier left something undone: %r", error)
            return
        new = sum(not _again(message) for message in messages)
        owed = pending - new - len(self._open) - len(self._gate.held)
        held, self._gate = self._gate.held, TakeoverGate(owed=owed, until=_now() + ACK_WAIT + 1.0)
        for message in held:
            for next_ in self._gate.take(message.metadata.sequence.stream, message, again=False):
                self._take(next_)

    def _take(self, message: Msg) -> None:
        try:
            envelope = decode_envelope(message.data, place=message.subject)
            data = decode_data(envelope)
        except MalformedEvent as error:
            self._reject(message.subject, "malformed", error.problem)
            self._settled.put_nowait(message)
            return
        if isinstance(data, NoticeIssued) and self._notices:
            self._dispatch(envelope, message, self._notices)
        elif self._wanted(data) and self._deliveries:
            self._dispatch(envelope, message, self._deliveries)
        else:
            self._settled.put_nowait(message)

    def _dispatch(self, envelope: Envelope, message: Msg, to: Sequence[Recipient]) -> None:
        ticket = Ticket(envelope, len(to), self._on_settled)
        self._open[ticket] = message
        for recipient in to:
            recipient.offer(ticket)

    def _on_settled(self, ticket: Ticket) -> None:
        self._settled.put_nowait(self._open.pop(ticket))


async def _ensure_consumer(js: JetStreamContext) -> None:
    """Create the durable consumer, or find it there: whoever made it chose where it begins."""
    try:
        found = (await js.consumer_info(EVENT_STREAM, CONSUMER)).config
    except nats.js.errors.NotFoundError:
        # A notifier added to an old cluster is not to page people about last year.
        found = ConsumerConfig(
            durable_name=CONSUMER,
            deliver_policy=DeliverPolicy.BY_START_TIME,
            opt_start_time=datetime.now(UTC) - LOOK_BACK,
            ack_policy=AckPolicy.EXPLICIT,
            ack_wait=ACK_WAIT,
        )
    # A stored consumer may have other settings.
    wanted = dataclasses.replace(found, **SETTINGS)
    if wanted != found:
        await js.add_consumer(EVENT_STREAM, wanted)


def _again(message: Msg) -> bool:
    """Whether somebody was given it before."""
    return (message.metadata.num_delivered or 1) > 1


def _now() -> float:
    return asyncio.get_running_loop().time()
