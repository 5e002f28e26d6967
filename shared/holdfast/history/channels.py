"""The state of the notification channels, read from the event log, and the acknowledgements."""

import asyncio
import contextlib
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime, timedelta

import msgspec
import nats.errors

from holdfast.bus import subjects
from holdfast.bus.bus import Bus
from holdfast.client import arguments
from holdfast.client.connection import Unreachable
from holdfast.client.findings import Finding
from holdfast.client.notifier import open_troubles
from holdfast.errors import HoldfastError
from holdfast.events import Envelope, decode_data, decode_envelope
from holdfast.events.sentences.words import number
from holdfast.events.system import ChannelState, NotificationFailed
from holdfast.history.feed import replay
from holdfast.wire.notifier import OpenTrouble

READ_WITHIN = 3.0
"""Seconds. The state of the cluster never waits longer for the record."""
STATE_SINCE = timedelta(days=7)
GIVEN_UP_SINCE = timedelta(days=1)
NOTIFIER_WITHIN = 3.0
"""Seconds. A notifier that has lost its consumer asks again after one."""
ASK_EVERY = 0.1
NO_CHANNEL = "nobody is notified of failures: add a channel under [notifications]"
NO_NOTIFIER = (
    "no notifier is running, so nobody is notified of failures: start one on a voter, on an "
    "installed host with `systemctl start holdfast@notifier`"
)


class ChannelReport(msgspec.Struct, frozen=True, kw_only=True):
    """What the record says of one channel. Times are wall times, for people."""

    channel: str
    works: bool | None
    """None: it has had nothing to tell for long, or the record does not say."""
    since: str = ""
    reason: str = ""
    waiting: int = 0
    given_up: int = 0
    """Notifications of the last day that it never took."""
    given_up_last: str = ""
    given_up_reason: str = ""


async def check(bus: Bus, channels: Iterable[str]) -> tuple[list[ChannelReport], list[Finding]]:
    """The state of the channels, and what speaks against a notification reaching somebody."""
    names, notes = list(channels), await _acknowledgements(bus)
    if not names:
        return [], [*notes, Finding(NO_CHANNEL, wrong=False)]
    try:
        reports = await read(bus, names)
    except HoldfastError as error:  # notifiers read the same stream
        return [], [Finding(f"notifications may not be sent: {error.problem}")]
    absent = [] if await _notifier_lives(bus) else [Finding(NO_NOTIFIER)]
    return reports, [*notes, *absent, *findings(reports)]


async def _acknowledgements(bus: Bus) -> list[Finding]:
    """A note for each. None if no notifier answers, which then reminds nobody either."""
    try:
        troubles = (await open_troubles(bus, READ_WITHIN)).troubles
    except Unreachable:
        return []
    return [Finding(summary(one), wrong=False) for one in troubles if one.acknowledged]


def summary(trouble: OpenTrouble) -> str:
    """What is wrong, and who has acknowledged it, as one line without control characters. Pure."""
    text = trouble.title
    if (given := trouble.acknowledged) is not None:
        until = arguments.local_time(given.until)
        text = f"acknowledged by {given.operator} until {until} ({given.reason}): {text}"
    return "".join(one if one.isprintable() else " " for one in text)


async def _notifier_lives(bus: Bus) -> bool:
    """Whether a notifier waits for events at the consumer that all of them share, or takes some.

    The server does not count the requests of a client that is gone, and those of one that hangs
    expire within seconds.
    """
    js, delivered = bus.jetstream(timeout=1.0), set()
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(NOTIFIER_WITHIN):
            while True:
                with contextlib.suppress(nats.errors.Error):  # no consumer, or no leader of it
                    info = await js.consumer_info(subjects.EVENT_STREAM, subjects.NOTIFIER_CONSUMER)
                    delivered.add(info.delivered.consumer_seq if info.delivered else 0)
                    if info.num_waiting or len(delivered) > 1:
                        return True
                await asyncio.sleep(ASK_EVERY)
    return False


async def read(bus: Bus, channels: Iterable[str]) -> list[ChannelReport]:
    """The state of each channel of the cluster file. Raises Unreachable."""
    names, now = list(channels), datetime.now(UTC)
    if not names:
        return []
    wanted = {"channel_state": now - STATE_SINCE, "notification_failed": now - GIVEN_UP_SINCE}
    found: list[Envelope] = []
    try:
        async with asyncio.timeout(READ_WITHIN):
            for name, since in wanted.items():
                events = replay(bus, since, subjects.event(name))
                found += [decode_envelope(raw, place=name) async for raw in events]
    except TimeoutError as error:
        raise Unreachable(
            f"the record of events did not answer within {READ_WITHIN:g} s",
            place=f"stream {subjects.EVENT_STREAM}",
            cure="try again in ten seconds; if it lasts, are most nats-servers running?",
        ) from error
    return [report(name, found) for name in names]


def report(channel: str, events: Iterable[Envelope]) -> ChannelReport:
    """Return what the events say of one channel. Those of one type are in the record's order."""
    made = ChannelReport(channel=channel, works=None)
    for envelope in events:
        try:
            data = decode_data(envelope)
        except HoldfastError:
            continue
        if isinstance(data, ChannelState) and data.channel == channel:
            since = made.since if made.works == data.works else envelope.time
            made = msgspec.structs.replace(
                made, works=data.works, since=since, reason=data.reason, waiting=data.waiting
            )
        elif isinstance(data, NotificationFailed) and data.channel == channel:
            made = msgspec.structs.replace(
                made,
                given_up=made.given_up + 1,
                given_up_last=envelope.time,
                given_up_reason=data.reason,
            )
    return made


def findings(reports: Iterable[ChannelReport]) -> Iterator[Finding]:
    """What is to be told of them. Pure."""
    for one in reports:
        if one.works is False:
            waiting = f"; {one.waiting} or more are queued" if one.waiting else ""
            since = arguments.local_time(one.since)
            text = f"the channel {one.channel} has been failing since {since}"
            yield Finding(f"{text}: {one.reason}{waiting}")
        if one.given_up:
            last = arguments.local_time(one.given_up_last)
            lost = number(one.given_up, "notification")
            text = f"{lost} to {one.channel} dropped within a day, the last at {last}"
            yield Finding(f"{text}: {one.given_up_reason}", wrong=False)
