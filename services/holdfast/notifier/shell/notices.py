"""Writes the messages that are due into the record, and passes them from there to the channels.

A message is an event, so the consumer that all notifiers share keeps it until it is delivered.
"""

import asyncio
import contextlib
import logging
from collections import deque
from collections.abc import Callable, Mapping, Sequence

from holdfast import clock, ids
from holdfast.bus.bus import BusError
from holdfast.channels.base import ListChannel, NoticeChannel
from holdfast.channels.notice import Notice
from holdfast.errors import HoldfastError
from holdfast.events import Draft, Envelope, decode_data
from holdfast.events.fields import service_entity
from holdfast.events.notices import NoticeIssued
from holdfast.notifier.core import faults, own_notices, schedule
from holdfast.notifier.shell.delivery import MAX_WAITING, Delivery, Ticket
from holdfast.notifier.shell.record import Record
from holdfast.rescue import files
from holdfast.rescue.mark import MARK, Mark
from holdfast.service import Runtime

MAX_NOTICES = MAX_WAITING // 2
"""That wait for one channel. With the events of another, they stay below the consumer's limit."""
LOOK_EVERY = 1.0
STAND_BY = 5.0
"""Seconds for which a notifier that is not at work leaves a message to the one that is."""
CHECKED_WITHIN = 30.0
"""Seconds for which a message waits until the record says which channels have it already."""
CUT_OFF_AFTER = 60.0
UNREAD = (
    "the record cannot be read, retrying: %s. Cure, if it lasts while the cluster is well: renew "
    "the configuration of every nats-server with `holdfast bus-config`, and reload it"
)
_log = logging.getLogger("holdfast.notifier")


class NoticeSender:
    """Gives a channel for people the message that a `notice_issued` holds."""

    def __init__(self, channel: NoticeChannel) -> None:
        self._channel = channel
        self.attempts = channel.attempts

    async def send(self, envelope: Envelope) -> str:
        """Deliver once. Raises SendFailed."""
        return await self._channel.notify(_notice(envelope))


class ListSender(NoticeSender):
    """A `NoticeSender` for a channel whose recipients have their own queues."""

    def __init__(self, channel: ListChannel) -> None:
        super().__init__(channel)
        self.recipients, self._notify_some = channel.recipients, channel.notify_some

    async def send_to(self, envelope: Envelope, recipients: Sequence[str]) -> str:
        """Deliver once to these. Raises SendFailed."""
        return await self._notify_some(_notice(envelope), recipients)


class Notices:
    """The messages to people, for one set of channels."""

    def __init__(self, rt: Runtime, record: Record, deliveries: dict[str, Delivery]) -> None:
        self._rt, self._record, self._deliveries = rt, record, deliveries
        self._arrived: deque[tuple[Ticket, float]] = deque()
        """Bounded by the consumer's limit of unacknowledged messages."""
        self._wake = asyncio.Event()
        self._due_since: dict[str, float] = {}
        self._written: set[str] = set()
        """Messages that are on their way to the record."""
        self._unread_since: float | None = None

    def offer(self, ticket: Ticket) -> None:
        """Take a message from the record."""
        self._arrived.append((ticket, clock.monotonic()))
        self._wake.set()

    async def run(self, at_work: Callable[[], bool]) -> None:
        """Follow the record until cancelled. Raises MemoryLost, SpoolError."""
        for envelope in list(self._record.saved.direct):
            self._send_directly(envelope)
        while True:
            self._wake.clear()
            asked = clock.monotonic()
            try:
                await self._record.catch_up()
            except BusError as error:
                self._pass_on(read_at=None)
                await self._unread(error)
            else:
                self._pass_on(read_at=asked)
                self._issue(at_work())
                await self._read()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(LOOK_EVERY):
                    await self._wake.wait()

    def _issue(self, at_work: bool) -> None:
        known, cluster, now = self._record.known, self._rt.cluster, self._record.now()
        faults.expire(known, cluster, now)
        faults.end_removed(known, cluster, now)
        if not self._deliveries:
            faults.forget_ended(known)
            return
        due, moment = list(schedule.due(known, cluster, now)), clock.monotonic()
        self._due_since = {one.notice: self._due_since.get(one.notice, moment) for one in due}
        self._written &= self._due_since.keys()
        for one in due:
            left_to_other = not at_work and moment < self._due_since[one.notice] + STAND_BY
            if one.notice not in self._written and not left_to_other:
                trouble = known.troubles[one.key]
                self._rt.emit(one, entity=trouble.entity, incident=trouble.incident, cause=one.key)
                self._written.add(one.notice)

    def _pass_on(self, read_at: float | None) -> None:
        """In order. `read_at`: the record is known as it was then."""
        while self._arrived:
            ticket, arrived = self._arrived[0]
            issued = self._record.known.issued.get(ticket.envelope.id)
            checked = issued is not None and read_at is not None and arrived <= read_at
            if not checked and clock.monotonic() < arrived + CHECKED_WITHIN:
                return
            self._arrived.popleft()
            data = _issued(ticket.envelope)
            left_out = {*data.not_to, *(issued.done if issued else ())}
            void = data.direct or (issued is not None and issued.void)
            owed = [] if void else [name for name in self._deliveries if name not in left_out]
            self._deliver(ticket.envelope, owed, issued.reached if issued else {}, ticket.done)

    def _deliver(
        self,
        envelope: Envelope,
        channels: list[str],
        reached: Mapping[str, list[str]],
        done: Callable[[], None],
    ) -> None:
        if not channels:
            done()
        ticket = Ticket(envelope, len(channels), lambda _: done())
        for name in channels:
            self._deliveries[name].offer(ticket, reached.get(name, ()))

    async def _unread(self, error: BusError) -> None:
        """Without a majority nothing is recorded, so people are told of that directly."""
        saved, now = self._record.saved, clock.monotonic()
        if self._unread_since is None:
            _log.warning(UNREAD, error.problem)
            self._unread_since = now
        # A cluster that is being installed has no record yet.
        planned = not saved.stream or saved.known.in_maintenance("cluster", self._record.now())
        lasts = now >= self._unread_since + CUT_OFF_AFTER
        if lasts and self._deliveries and not planned and not saved.cut_off:
            key = saved.cut_off = ids.uuid7()
            place, groups = self._rt.place, await asyncio.to_thread(self._rescued_groups)
            if groups:
                await self._tell(own_notices.rescued(key, place, groups), key)
            else:
                await self._tell(own_notices.cut_off(key, place, error.problem), key)

    def _rescued_groups(self) -> list[str]:
        with contextlib.suppress(HoldfastError):
            if mark := files.load(self._rt.home.state / MARK, Mark):
                return list(mark.running())
        return []

    async def _read(self) -> None:
        saved, self._unread_since = self._record.saved, None
        if key := saved.cut_off:
            saved.cut_off = ""
            await self._tell(own_notices.reconnected(key, self._rt.place), ids.uuid7())
        while saved.abandoned:
            event = ids.uuid7()
            await self._tell(own_notices.rebuilt(saved.abandoned.pop()), event, incident=event)
        await self._record.save_if_due()

    async def _tell(self, data: NoticeIssued, event: str, incident: str = "") -> None:
        entity = service_entity(self._rt.place, self._rt.service)
        envelope = self._rt.outbox.emit(
            Draft(id=event, data=data, entity=entity, incident=incident or data.key)
        )
        self._record.saved.direct.append(envelope)
        await self._record.save()
        self._send_directly(envelope)

    def _send_directly(self, envelope: Envelope) -> None:
        unsent = self._record.saved.direct
        self._deliver(envelope, list(self._deliveries), {}, lambda: unsent.remove(envelope))


def _notice(envelope: Envelope) -> Notice:
    data = _issued(envelope)
    return Notice(
        id=data.notice,
        key=data.key,
        stage=data.stage,
        severity=data.severity,
        cluster=envelope.source.removeprefix("/").partition("/")[0],
        entity=envelope.subject,
        time=envelope.time,
        title=data.title,
        lines=data.lines,
        command=data.advice,
        link=data.link,
    )


def _issued(envelope: Envelope) -> NoticeIssued:
    data = decode_data(envelope)
    assert isinstance(data, NoticeIssued), envelope.type
    return data
