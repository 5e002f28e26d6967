"""Repeats the alerts of open troubles to Alertmanager, which ends an alert that is not repeated."""

import asyncio
import logging
from collections.abc import Callable

from holdfast.bus.bus import BusError
from holdfast.channels.base import ExpiringChannel, SendFailed
from holdfast.events import EventData
from holdfast.events.audit import read
from holdfast.events.incidents import IncidentOpened, IncidentUpdated
from holdfast.notifier.shell.record import Record

REPEAT_EVERY = 60.0
"""Seconds. Alertmanager's `resolve_timeout` is five minutes by default."""
_log = logging.getLogger("holdfast.notifier")


async def repeat(
    record: Record, name: str, channel: ExpiringChannel, wanted: Callable[[EventData | None], bool]
) -> None:
    """Until cancelled. Every notifier does so: the same alert twice is one alert."""
    while True:
        try:
            await _repeat(record, channel, wanted)
        except SendFailed as error:
            _log.warning("channel %s did not take a repeated alert: %s", name, error.reason)
        except BusError:
            pass  # what is open is not known
        await asyncio.sleep(REPEAT_EVERY)


async def _repeat(
    record: Record, channel: ExpiringChannel, wanted: Callable[[EventData | None], bool]
) -> None:
    await record.catch_up()
    for fault in list(record.known.faults()):
        if fault.name not in record.known.alerts:
            continue
        await record.catch_up()  # an alert that is repeated after its end would fire again
        envelope = record.known.alerts.get(fault.name)
        if envelope is not None and _was_sent(read(envelope), wanted):
            await channel.repeat(envelope)


def _was_sent(data: EventData | None, wanted: Callable[[EventData | None], bool]) -> bool:
    """An update that is not notified itself belongs to the alert of its `incident_opened`."""
    if isinstance(data, IncidentUpdated) and not wanted(data):
        data = IncidentOpened(**{name: getattr(data, name) for name in data.__struct_fields__})
    return wanted(data)
