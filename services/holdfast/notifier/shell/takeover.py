"""Keeps notifications going when a host is suspected: takes its notifier's work over.

The server would wait 10 s for that notifier, and 30 s for the events that it was given. The server
knows the notifier at work only by a pin, so that notifier writes its place and its pin into the
consumer's metadata. Whatever fails here leaves the takeover to the server.
"""

import asyncio
import dataclasses
import logging
import random
from collections.abc import Callable

import nats.errors
from nats.js.api import ConsumerInfo

from holdfast import clock
from holdfast.bus import subjects
from holdfast.bus.bus import Bus
from holdfast.bus.subjects import EVENT_STREAM
from holdfast.events import Envelope, MalformedEvent, decode_data
from holdfast.events.health import NodeSuspected
from holdfast.notifier.shell.intake import CONSUMER, MAX_ACK_PENDING, STAND_BY, UNPIN, UNPIN_SUBJECT
from holdfast.timing import wall_seconds

WORKER = "holdfast_worker"
FETCHED_WITHIN = (0.1, 0.25)
"""Seconds in which a notifier that lives fetches what is new. Drawn from this range, so that two
that stand by do not act together."""
TIMEOUT = 2.0
LOOK_WITHIN = 0.5
_log = logging.getLogger("holdfast.notifier")


class Takeover:
    """Both sides of it, for the notifier at `place`. `leader` returns the leader's source."""

    def __init__(self, bus: Bus, place: str, leader: Callable[[], str]) -> None:
        self._bus, self._place, self._leader = bus, place, leader
        self.ask_again: Callable[[], None] = lambda: None
        """Called when this notifier's request for events was lost with the consumer's leader."""
        self._pin = ""
        self._pinned = asyncio.Event()
        self._suspected: dict[str, str | None] = {}
        """By host, the source of a suspicion that looks old, or None for a recent one."""
        self._suspicion = asyncio.Event()
        self._watch_until = 0.0

    def pinned(self, pin: str) -> None:
        """The server gives events to this notifier under this pin."""
        if pin != self._pin:
            self._pin = pin
            self._pinned.set()

    async def announce(self) -> None:
        """Write each new pin into the consumer, until cancelled."""
        js = self._bus.jetstream(timeout=TIMEOUT)
        while True:
            await self._pinned.wait()
            self._pinned.clear()
            try:
                info = await js.consumer_info(EVENT_STREAM, CONSUMER)
                if _pin_of(info) == self._pin:
                    noted = {**(info.config.metadata or {}), WORKER: f"{self._place} {self._pin}"}
                    config = dataclasses.replace(info.config, metadata=noted)
                    await js.add_consumer(EVENT_STREAM, config)
            except nats.errors.Error as error:
                _log.info("the other notifiers do not know yet that this one works: %r", error)
                await asyncio.sleep(TIMEOUT)
                self._pinned.set()

    async def stand_by(self) -> None:
        """Listen for suspicions, which the consumer may give to the lost one, until cancelled."""
        await self._bus.subscribe(subjects.event("node_suspected"), Envelope, self._heard)
        while True:
            await self._suspicion.wait()
            await self._watch()

    async def _watch(self) -> None:
        """Look at the consumer again and again, until the server itself would step in.

        One look can find nothing waiting: the suspicion may not be stored yet, or the lost
        notifier's last request may have taken it.
        """
        js = self._bus.jetstream(timeout=LOOK_WITHIN)
        before: ConsumerInfo | None = None
        while clock.monotonic() < self._watch_until:
            await asyncio.sleep(random.uniform(*FETCHED_WITHIN))
            try:
                info = await js.consumer_info(EVENT_STREAM, CONSUMER)
                if _stalled(before, info):
                    await self._resume(info)
                before = info
            except nats.errors.Error as error:  # as while the consumer's leader is elected
                _log.debug("not known whether a notifier is at work: %r", error)
        self._suspicion.clear()
        self._suspected.clear()

    def _heard(self, envelope: Envelope) -> None:
        """Note a suspicion. An old one is from a decider that was cut off, and counts only if
        that decider leads: then its clock is merely behind."""
        try:
            data = decode_data(envelope)
        except MalformedEvent:
            return  # the intake reports it
        recent = wall_seconds(envelope.time, clock.wall_time()) < STAND_BY
        if isinstance(data, NodeSuspected) and data.node != self._place:
            if recent or data.node not in self._suspected:
                self._suspected[data.node] = None if recent else envelope.source
            self._watch_until = clock.monotonic() + STAND_BY
            self._suspicion.set()

    async def _resume(self, info: ConsumerInfo) -> None:
        """Have the events fetched that wait: take over from a suspected host, or ask again."""
        place, _, pin = (info.config.metadata or {}).get(WORKER, "").partition(" ")
        suspected = place in self._suspected and self._suspected[place] in (None, self._leader())
        if suspected and pin == _pin_of(info):
            _log.warning("%s is suspected, and its notifier fetches nothing: taking over", place)
            await self._give_back(info)
        if not info.num_waiting:
            self.ask_again()

    async def _give_back(self, info: ConsumerInfo) -> None:
        """What the notifier at work would do if it were stopped in order."""
        if info.num_ack_pending and info.delivered and info.ack_floor:
            last, delivery = info.delivered.stream_seq, info.delivered.consumer_seq
            # The server ignores the numbers that are acknowledged already.
            for number in range(max(info.ack_floor.stream_seq, last - MAX_ACK_PENDING), last):
                reply = f"$JS.ACK.{EVENT_STREAM}.{CONSUMER}.1.{number + 1}.{delivery}.0.0"
                await self._bus.client.publish(reply, b"-NAK")
        await self._bus.client.publish(UNPIN_SUBJECT, UNPIN)


def _stalled(before: ConsumerInfo | None, now: ConsumerInfo) -> bool:
    """Whether events wait that nobody has fetched since the last look, or since the suspicion."""
    waited = before is None or (before.num_pending and _given(before) == _given(now))
    return bool(waited and now.num_pending)


def _given(info: ConsumerInfo) -> int:
    return info.delivered.consumer_seq if info.delivered else 0


def _pin_of(info: ConsumerInfo) -> str | None:
    return info.priority_groups[0].pinned_client_id if info.priority_groups else None
