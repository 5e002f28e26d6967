"""Requests to the notifiers: the open troubles, an acknowledgement, a test of a channel."""

import asyncio
from collections.abc import Iterable

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError, BusTimeout
from holdfast.client.connection import Unreachable
from holdfast.clock import monotonic
from holdfast.errors import HoldfastError
from holdfast.wire import Refused
from holdfast.wire.notifier import (
    AcknowledgeRequest,
    ChannelTestReply,
    ChannelTestRequest,
    OpenTrouble,
    TroublesReply,
    TroublesRequest,
)

ASK_TIMEOUT = 5.0
ANSWERED_WITHIN = 30.0
"""Seconds for which the bus lets a service answer a request."""
NO_ANSWER = (
    "start a notifier on a voter: `systemctl start holdfast@notifier`. If one runs, see its log; "
    "after an upgrade by hand, renew each nats-server's configuration with `holdfast bus-config`"
)


class NotAcknowledged(HoldfastError):
    """No open trouble fits, or the acknowledgement was not recorded in time."""


async def open_troubles(bus: Bus, timeout: float = ASK_TIMEOUT) -> TroublesReply:
    """The troubles that have not ended, with their acknowledgements. Raises Unreachable."""
    deadline, subject = monotonic() + timeout, subjects.admin("notifier")
    within = min(timeout, ASK_TIMEOUT)
    while True:
        try:
            return await bus.request(subject, TroublesRequest(), TroublesReply, timeout=within)
        except BusError as error:
            # No notifier answers while the event log elects a leader.
            if not isinstance(error, BusTimeout) or monotonic() + 1 >= deadline:
                raise _unanswered(error) from error
            within = min(2 * within, deadline - monotonic())


async def acknowledge(
    bus: Bus, incident: str, *, seconds: float, operator: str, reason: str
) -> OpenTrouble:
    """Pause the reminders of an incident, named by its id, the id's beginning or one of its groups.

    Returns when that is in the record. Raises NotAcknowledged, Unreachable.
    """
    place = (await open_troubles(bus, ANSWERED_WITHIN)).place
    request = AcknowledgeRequest(
        place=place, incident=incident[:100], seconds=seconds, operator=operator, reason=reason
    )
    try:
        reply: OpenTrouble | Refused = await bus.request(
            subjects.admin("notifier"), request, OpenTrouble | Refused, timeout=ANSWERED_WITHIN
        )
    except BusError as error:
        raise _unanswered(error) from error
    if isinstance(reply, Refused):
        cure = "`holdfast notify list` shows what is open, and what is acknowledged"
        raise NotAcknowledged(reply.reason, place=request.incident, cure=cure)
    return reply


async def try_channel(
    bus: Bus, places: Iterable[str], channel: str, operator: str
) -> list[ChannelTestReply]:
    """Let the notifier of each place that has one send a test message. Raises Unreachable."""
    request = ChannelTestRequest(channel=channel, operator=operator)

    async def ask(place: str) -> ChannelTestReply | None:
        subject = subjects.notifier_admin(place)
        try:
            return await bus.request(subject, request, ChannelTestReply, timeout=ANSWERED_WITHIN)
        except BusTimeout:
            return ChannelTestReply(place=place, accepted=False, answer="its notifier is silent")
        except BusError:
            return None

    replies = [reply for reply in await asyncio.gather(*map(ask, places)) if reply]
    if not replies:
        raise Unreachable("no notifier answered", place=channel, cure=NO_ANSWER)
    return replies


def _unanswered(error: BusError) -> Unreachable:
    return Unreachable(f"no notifier answered: {error.problem}", place=error.place, cure=NO_ANSWER)
