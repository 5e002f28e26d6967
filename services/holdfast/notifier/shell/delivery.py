"""One channel's worker: retries each notification until the channel takes it, in order."""

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass

from holdfast import clock
from holdfast.channels.base import Channel, SendFailed
from holdfast.events import Envelope
from holdfast.events.system import ChannelState, NotificationFailed, NotificationSent
from holdfast.notifier.core.notifications import queue_of, retry_pause
from holdfast.notifier.core.ordering import ChannelQueues, Entry
from holdfast.notifier.shell.delivered import Delivered
from holdfast.timing import wall_seconds

MAX_WAITING = 1000
RETRY_FOR = 24 * 3600.0
"""Seconds after an event for which its notification waits for a channel that does not take it."""
FAILING_AFTER = 10.0
"""Seconds without a success after which a channel counts as failing."""
REPORT_AGAIN_AFTER = 12 * 3600.0
_log = logging.getLogger("holdfast.notifier")

Outcome = NotificationSent | NotificationFailed | ChannelState
Report = Callable[[Outcome, Envelope], None]


def age(envelope: Envelope) -> float:
    """Seconds since the event, by the wall clocks of two machines: at least 0."""
    return wall_seconds(envelope.time, clock.wall_time())


@dataclass(eq=False, slots=True)
class Ticket:
    """One event on its way; `settled` is called when the last channel is done with it."""

    envelope: Envelope
    channels: int
    settled: Callable[["Ticket"], None]

    def done(self) -> None:
        """One channel has delivered, given up, or knew the event already."""
        self.channels -= 1
        if self.channels == 0:
            self.settled(self)


class Delivery:
    """Delivers to one channel. It never makes another channel wait."""

    def __init__(
        self,
        name: str,
        channel: Channel,
        delivered: Delivered,
        report: Report,
        *,
        wait: Callable[[int], float] = retry_pause,
        age: Callable[[Envelope], float] = age,
        limit: int = MAX_WAITING,
    ) -> None:
        """`wait`: seconds after the nth attempt failed. `age`: seconds since an event.
        `limit`: how many may wait."""
        self._name, self._channel, self._delivered = name, channel, delivered
        self._report, self._wait, self._age = report, wait, age
        self._waiting: ChannelQueues[Ticket] = ChannelQueues(limit)
        self._work = asyncio.Event()
        self._failures = 0
        """In a row, of whatever was tried."""
        self._failing_since = 0.0
        self._reported: bool | None = None
        """The state last reported of this channel; None: nothing since this process began."""
        self._reported_at = 0.0

    def offer(self, ticket: Ticket) -> None:
        """Take an event. A channel that has fallen far behind gives up its oldest for it."""
        envelope, now = ticket.envelope, asyncio.get_running_loop().time()
        until = now + RETRY_FOR - self._age(envelope)
        oldest = self._waiting.add(Entry(ticket, queue_of(envelope), until))
        if oldest is not None:
            about = oldest.item.envelope
            if about.id not in self._delivered:
                reason = f"{len(self._waiting)} later notifications are waiting for this channel"
                self._give_up(about, max(1, oldest.attempts), reason)
                self._delivered.add(about.id)
            oldest.item.done()
        self._work.set()

    async def run(self) -> None:
        """Deliver until cancelled. Raises MemoryLost."""
        loop = asyncio.get_running_loop()
        while True:
            self._work.clear()
            entry = self._waiting.next(loop.time())
            if entry is None:
                await self._pause(self._waiting.next_at())
            elif entry.item.envelope.id in self._delivered or await self._deliver(entry):
                self._waiting.done(entry)
                await asyncio.to_thread(self._delivered.add, entry.item.envelope.id)
                entry.item.done()

    async def _pause(self, until: float | None) -> None:
        """Until there is new work, or what waits may be tried again."""
        loop = asyncio.get_running_loop()
        again = loop.call_at(until, self._work.set) if until is not None else None
        try:
            await self._work.wait()
        finally:
            if again is not None:
                again.cancel()

    async def _deliver(self, entry: Entry[Ticket]) -> bool:
        """Try once. Whether the channel is done with it: it took it, or it is given up."""
        envelope = entry.item.envelope
        entry.attempts += 1
        try:
            await self._channel.send(envelope)
        except SendFailed as error:
            return self._failed(entry, error)
        self._failures = 0
        self._report(
            NotificationSent(channel=self._name, about=envelope.id, attempts=entry.attempts),
            envelope,
        )
        self.works(envelope)
        return True

    def works(self, envelope: Envelope) -> None:
        """The channel has taken this event, or a test."""
        if self._reported is not True:
            self._report_state(ChannelState(channel=self._name, works=True), envelope)

    def _failed(self, entry: Entry[Ticket], error: SendFailed) -> bool:
        now, envelope = asyncio.get_running_loop().time(), entry.item.envelope
        if self._failures == 0:
            self._failing_since = now
        self._failures += 1
        last = entry.attempts == self._channel.attempts or now >= entry.until
        given_up = error.final or last
        if given_up:
            self._give_up(envelope, entry.attempts, error.reason)
        else:
            # Beyond its day nothing is waited for, whatever the receiver asks.
            count = self._failures if error.everything else entry.attempts
            wait = min(max(self._wait(count), error.wait), max(0.0, entry.until - now))
            self._waiting.later(entry, now + wait, all_queues=error.everything)
        if given_up or now - self._failing_since >= FAILING_AFTER:
            self._report_failing(error.reason, given_up, envelope)
        return given_up

    def _report_failing(self, reason: str, given_up: bool, envelope: Envelope) -> None:
        again = asyncio.get_running_loop().time() - self._reported_at >= REPORT_AGAIN_AFTER
        if self._reported is not False or again:
            waiting = len(self._waiting) - given_up
            _log.error("channel %s is failing: %s", self._name, reason)
            state = ChannelState(
                channel=self._name, works=False, reason=reason[:1000], waiting=waiting
            )
            self._report_state(state, envelope)

    def _report_state(self, state: ChannelState, about: Envelope) -> None:
        self._reported, self._reported_at = state.works, asyncio.get_running_loop().time()
        self._report(state, about)

    def _give_up(self, envelope: Envelope, attempts: int, reason: str) -> None:
        _log.error("channel %s did not get %s: %s", self._name, envelope.id, reason)
        failed = NotificationFailed(
            channel=self._name, about=envelope.id, attempts=attempts, reason=reason[:1000]
        )
        self._report(failed, envelope)
