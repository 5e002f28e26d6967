"""Answers operators: the open troubles, an acknowledgement, and the test of a channel."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass

import msgspec

from holdfast import ids
from holdfast.bus import subjects
from holdfast.bus.bus import BusError
from holdfast.bus.requests import Gate
from holdfast.channels.base import Channel, NoticeChannel, RecipientsRefused, SendFailed
from holdfast.events import Draft, Envelope
from holdfast.events.fields import service_entity
from holdfast.events.notices import IncidentAcknowledged
from holdfast.notifier.core import own_notices, schedule
from holdfast.notifier.core.troubles import time_of
from holdfast.notifier.shell.record import Record
from holdfast.outbox.spool import SpoolError
from holdfast.service import Runtime
from holdfast.wire import Refused
from holdfast.wire.changes import request_event
from holdfast.wire.notifier import (
    Acknowledgement,
    AcknowledgeRequest,
    ChannelTestReply,
    ChannelTestRequest,
    OpenTrouble,
    TroublesReply,
    TroublesRequest,
)

WITHIN = 25.0
"""Seconds. The bus lets a service answer for 30."""
MOST_CANDIDATES = 5


@dataclass(frozen=True, slots=True)
class Opened:
    """A channel in use. `works` is called with the event of a test that it took."""

    channel: Channel | NoticeChannel
    works: Callable[[Envelope], None]


class Requests:
    """Serves for as long as the process runs; `channels` is replaced when the settings change."""

    def __init__(self, rt: Runtime, record: Record) -> None:
        self._rt, self._record = rt, record
        self.channels: dict[str, Opened] = {}
        self.up_to_date = asyncio.Event()
        """Set while `channels` are those of the settings in use."""

    async def serve(self) -> None:
        """Begin to listen."""
        rt, kinds = self._rt, TroublesRequest | AcknowledgeRequest
        gate = Gate(rt, lambda request: request.place == rt.place)
        await rt.bus.serve(subjects.admin("notifier"), kinds, self._ask, gate)
        own = subjects.notifier_admin(rt.place)
        await rt.bus.serve(own, ChannelTestRequest, self._test, Gate(rt))

    async def _ask(self, request: TroublesRequest | AcknowledgeRequest) -> msgspec.Struct | None:
        try:
            async with asyncio.timeout(WITHIN):
                await self._record.catch_up()
        except BusError, TimeoutError:
            if isinstance(request, TroublesRequest):
                return None  # another notifier may know
            return Refused(reason="the record of events cannot be read now", transient=True)
        troubles = schedule.open_troubles(self._record.known, self._rt.cluster, self._record.now())
        if isinstance(request, AcknowledgeRequest):
            return await self._acknowledge(request, troubles)
        return TroublesReply(place=self._rt.place, troubles=troubles)

    async def _acknowledge(
        self, request: AcknowledgeRequest, troubles: list[OpenTrouble]
    ) -> OpenTrouble | Refused:
        found = schedule.meant(self._record.known, troubles, request.incident)
        if not found:
            return Refused(reason="no open incident has this id, or is about this group")
        if len(found) > 1:
            some = ", ".join(one.key for one in found[:MOST_CANDIDATES])
            return Refused(reason=f"{len(found)} open incidents fit: {some}")
        trouble = self._record.known.troubles[found[0].key]
        given = Acknowledgement(
            operator=request.operator,
            reason=request.reason,
            until=time_of(self._record.now() + request.seconds),
        )
        data = IncidentAcknowledged(
            key=trouble.key, proof=request.proof, **msgspec.structs.asdict(given)
        )
        try:
            self._rt.emit(data, entity=trouble.entity, incident=trouble.incident, cause=trouble.key)
        except SpoolError as error:
            return Refused(reason=f"the notifier cannot record it: {error.problem}")
        if not await self._rt.outbox.flush(WITHIN):
            reason = "it is not in the record yet, and takes effect when it is"
            return Refused(reason=reason, transient=True)
        return msgspec.structs.replace(found[0], acknowledged=given)

    async def _test(self, request: ChannelTestRequest) -> ChannelTestReply:
        accepted = False
        try:
            async with asyncio.timeout(WITHIN):
                await self.up_to_date.wait()  # a test often follows `config apply` at once
                if (opened := self.channels.get(request.channel)) is None:
                    answer = f"it has no such channel, but: {', '.join(self.channels) or 'none'}"
                else:
                    accepted, answer = True, await self._send_test(opened, request)
        except SendFailed as error:
            answer = error.reason
        except SpoolError as error:
            answer = f"the notifier cannot record the test: {error.problem}"
        except TimeoutError:
            answer = f"no answer within {WITHIN:g} s"
        return ChannelTestReply(place=self._rt.place, accepted=accepted, answer=answer)

    async def _send_test(self, opened: Opened, request: ChannelTestRequest) -> str:
        """Once, and past the channel's queue. A channel for events gets the request's event."""
        rt, asked = self._rt, request_event(request)
        entity = service_entity(rt.place, rt.service)
        envelope = rt.outbox.emit(Draft(id=ids.uuid7(), data=asked, entity=entity))
        if isinstance(opened.channel, NoticeChannel):
            refused: RecipientsRefused | None = None
            for notice in own_notices.test(envelope, request.operator):
                try:
                    answer = await opened.channel.notify(notice)
                except RecipientsRefused as error:  # the others are owed the end of the test
                    refused = error
            if refused is not None:
                raise refused
        else:
            answer = await opened.channel.send(envelope)
        opened.works(envelope)
        return answer
