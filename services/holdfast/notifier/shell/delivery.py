"""One channel's worker: retries each notification until every recipient has it, in order."""

import asyncio
import logging
import uuid
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Protocol, runtime_checkable

from holdfast.channels.base import Channel, RecipientsRefused, SendFailed
from holdfast.events import Envelope
from holdfast.events.notices import NotificationPartlySent
from holdfast.events.system import ChannelState, NotificationFailed, NotificationSent
from holdfast.notifier.core.notifications import queue_of, retry_pause
from holdfast.notifier.core.ordering import ONLY, ChannelQueues, Entry
from holdfast.notifier.shell.delivered import Delivered

MAX_WAITING = 1000
RETRY_FOR = 24 * 3600.0
"""Seconds for which this notifier tries a notification that a channel does not take."""
FAILING_AFTER = 10.0
"""Seconds without a success after which a channel counts as failing."""
REPORT_AGAIN_AFTER = 12 * 3600.0
_log = logging.getLogger("holdfast.notifier")

Outcome = NotificationSent | NotificationPartlySent | NotificationFailed | ChannelState
Report = Callable[[Outcome, Envelope], None]


@dataclass(eq=False, slots=True)
class Ticket:
    """One event on its way; `settled` is called when the last channel is done with it."""

    envelope: Envelope
    channels: int
    settled: Callable[[Ticket], None]

    def done(self) -> None:
        """One channel has delivered, given up, or knew the event already."""
        self.channels -= 1
        if self.channels == 0:
            self.settled(self)


@runtime_checkable
class ToRecipients(Protocol):
    """A channel with a list of recipients."""

    recipients: Sequence[str]

    async def send_to(self, envelope: Envelope, recipients: Sequence[str]) -> str:
        """Deliver once to these. Raises SendFailed, also as RecipientsRefused."""
        ...


@dataclass(slots=True)
class _Failing:
    """The failures in a row of one recipient, of whatever was tried."""

    since: float
    count: int = 0
    reported: bool = False
    alone: bool = False
    """The last failure named no recipient. This one may be its cause, and is tried by itself."""


class Delivery:
    """Delivers to one channel. It never makes another channel wait.

    The recipients for which a notification is due get it in one attempt: mail servers limit the
    connections of a client.
    """

    def __init__(
        self,
        name: str,
        channel: Channel,
        delivered: Delivered,
        report: Report,
        *,
        wait: Callable[[int], float] = retry_pause,
        limit: int = MAX_WAITING,
    ) -> None:
        """`wait`: seconds after the nth attempt failed. `limit`: how many may wait."""
        self._name, self._channel, self._delivered = name, channel, delivered
        self._report, self._wait = report, wait
        self._waiting: ChannelQueues[Ticket] = ChannelQueues(limit)
        self._work = asyncio.Event()
        self._recipients = channel.recipients if isinstance(channel, ToRecipients) else [ONLY]
        self._failing: dict[str, _Failing] = {}
        self._reported: bool | None = None
        """The state last reported of this channel; None: nothing since this process began."""
        self._reported_at = 0.0

    def offer(self, ticket: Ticket, reached: Collection[str] = ()) -> None:
        """Take an event. A channel that has fallen far behind gives up its oldest for it.

        `reached`: the recipients that have it from another notifier.
        """
        envelope, now = ticket.envelope, asyncio.get_running_loop().time()
        owed = {
            one: 0
            for one in self._recipients
            if one not in reached and _id_for(envelope, one) not in self._delivered
        }
        if envelope.id in self._delivered or not owed:
            if envelope.id not in self._delivered and not self._failing:
                self.works(envelope)  # the recipient that failed was taken off the list
            ticket.done()
            return
        oldest = self._waiting.add(Entry(ticket, queue_of(envelope), now + RETRY_FOR, owed))
        if oldest is not None:
            about = oldest.item.envelope
            if about.id not in self._delivered:
                reason = f"{len(self._waiting)} later notifications are waiting for this channel"
                if len(oldest.owed) < len(self._recipients):
                    reason += f"; it did not reach {', '.join(oldest.owed)}"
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
                continue
            envelope = entry.item.envelope
            # The server may have given an event again while it waited here.
            for one in list(entry.owed):
                if envelope.id in self._delivered or _id_for(envelope, one) in self._delivered:
                    self._waiting.done(entry, one)
            if entry.owed:
                await self._deliver(entry)
            if not entry.owed:
                await asyncio.to_thread(self._delivered.add, envelope.id)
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

    async def _deliver(self, entry: Entry[Ticket]) -> None:
        """Try once, for the recipients whose turn it is, and record the outcome."""
        envelope = entry.item.envelope
        due = self._waiting.due(entry, asyncio.get_running_loop().time())
        to = [one for one in due if not (one in self._failing and self._failing[one].alone)]
        if not (to := to or due[:1]):
            return
        entry.attempts += 1
        failures, by_name = await self._attempt(envelope, to)
        reached = [one for one in to if one not in failures]
        for one in reached:
            self._failing.pop(one, None)
            self._waiting.done(entry, one)
        now = asyncio.get_running_loop().time()
        lasting = {
            one: error.reason
            for one, error in failures.items()
            if self._failed(entry, one, error, now, by_name=by_name, shared=len(to) > 1)
        }
        self._report_outcome(entry, reached)
        if lasting:
            self._report_failing(lasting, envelope)
        elif not self._failing:
            self.works(envelope)
        for one in reached if entry.owed else ():
            await asyncio.to_thread(self._delivered.add, _id_for(envelope, one))

    async def _attempt(
        self, envelope: Envelope, to: list[str]
    ) -> tuple[dict[str, SendFailed], bool]:
        """The failure of each recipient that has one, and whether the receiver named them."""
        try:
            if isinstance(self._channel, ToRecipients):
                await self._channel.send_to(envelope, to)
            else:
                await self._channel.send(envelope)
        except RecipientsRefused as error:
            return error.failures, True
        except SendFailed as error:
            return dict.fromkeys(to, error), False
        return {}, False

    def works(self, envelope: Envelope) -> None:
        """All recipients have taken their last event, or a test."""
        if self._reported is not True:
            self._report_state(ChannelState(channel=self._name, works=True), envelope)

    def _failed(
        self,
        entry: Entry[Ticket],
        recipient: str,
        error: SendFailed,
        now: float,
        *,
        by_name: bool,
        shared: bool,
    ) -> bool:
        """Give up for the recipient, or set the next attempt. Whether the failure is reported.

        `shared`: the attempt was for other recipients too.
        """
        failing = self._failing.setdefault(recipient, _Failing(since=now))
        failing.count += 1
        failing.alone = not by_name and not error.everything
        attempts = entry.owed[recipient] = entry.owed[recipient] + 1
        final = error.final and (by_name or not shared)
        if final or attempts == self._channel.attempts or now >= entry.until:
            entry.dropped.append(error.reason)
            self._waiting.done(entry, recipient)
            return True
        # Beyond its day nothing is waited for, whatever the receiver asks.
        count = failing.count if error.everything else attempts
        until = now + min(max(self._wait(count), error.wait), entry.until - now)
        if error.everything:
            self._waiting.pause(until, recipient if by_name else None)
        else:
            self._waiting.pause(until, recipient, entry.queue)
            if recipient != ONLY:  # else each of its queues could delay the others by a deadline
                self._waiting.pause(until, recipient)
        return now - failing.since >= FAILING_AFTER

    def _report_outcome(self, entry: Entry[Ticket], reached: list[str]) -> None:
        """`notification_sent` and `notification_failed` say that the whole channel is done."""
        envelope, name = entry.item.envelope, self._name
        if reached and (entry.owed or entry.dropped):
            partly = NotificationPartlySent(channel=name, about=envelope.id, recipients=reached)
            self._report(partly, envelope)
        if entry.owed:
            return
        if entry.dropped:
            self._give_up(envelope, entry.attempts, "; ".join(dict.fromkeys(entry.dropped)))
        else:
            sent = NotificationSent(channel=name, about=envelope.id, attempts=entry.attempts)
            self._report(sent, envelope)

    def _report_failing(self, reasons: dict[str, str], envelope: Envelope) -> None:
        again = asyncio.get_running_loop().time() - self._reported_at >= REPORT_AGAIN_AFTER
        spreads = not all(self._failing[one].reported for one in reasons)
        if self._reported is not False or again or spreads:
            for one in reasons:
                self._failing[one].reported = True
            reason = "; ".join(dict.fromkeys(reasons.values()))
            waiting = len(self._waiting)
            _log.error("channel %s is failing: %s", self._name, reason)
            state = ChannelState(channel=self._name, works=False, reason=reason, waiting=waiting)
            self._report_state(state, envelope)

    def _report_state(self, state: ChannelState, about: Envelope) -> None:
        self._reported, self._reported_at = state.works, asyncio.get_running_loop().time()
        self._report(state, about)

    def _give_up(self, envelope: Envelope, attempts: int, reason: str) -> None:
        _log.error("channel %s did not get %s: %s", self._name, envelope.id, reason)
        failed = NotificationFailed(
            channel=self._name, about=envelope.id, attempts=attempts, reason=reason
        )
        self._report(failed, envelope)


def _id_for(envelope: Envelope, recipient: str) -> str:
    """What is remembered of an event that has reached only some recipients."""
    return str(uuid.uuid5(uuid.NAMESPACE_OID, f"{envelope.id} {recipient}"))
