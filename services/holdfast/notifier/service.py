"""The notifier service: opens the channels, feeds them from the event log, reports outcomes."""

import asyncio
import logging
from functools import partial

from holdfast.config.notifications import Notifications
from holdfast.events import Envelope
from holdfast.events.fields import service_entity
from holdfast.events.system import ChannelState
from holdfast.local.stopping import end
from holdfast.notifier.core.notifications import UnknownEvents, chosen, notable
from holdfast.notifier.shell.channels import open_channel
from holdfast.notifier.shell.delivered import Delivered
from holdfast.notifier.shell.delivery import Delivery, Outcome
from holdfast.notifier.shell.intake import Intake
from holdfast.service import Runtime

_log = logging.getLogger("holdfast.notifier")


async def main(rt: Runtime) -> None:
    """Notify until asked to stop. Raises UnknownEvents, MemoryLost."""
    changed = asyncio.Event()
    settings = rt.cluster.notifications

    def reconfigured() -> None:
        if rt.cluster.notifications == settings:
            return
        try:
            chosen(rt.cluster.notifications.events)
        except UnknownEvents as error:
            _log.error("the previous notification settings stay in use: %s", error)
        else:
            changed.set()

    rt.reconfigured = reconfigured
    while not rt.stopping.is_set():
        changed.clear()
        settings = rt.cluster.notifications
        await _notify(rt, settings, changed)


async def _notify(rt: Runtime, settings: Notifications, changed: asyncio.Event) -> None:
    """Until asked to stop, or until there are other settings: what was not delivered by then is
    given back to the stream, and comes again."""
    names = chosen(settings.events)

    def report(data: Outcome, about: Envelope) -> None:
        own = service_entity(rt.place, rt.service)
        entity = own if isinstance(data, ChannelState) else about.subject
        rt.emit(data, entity=entity, incident=about.correlationid, cause=about.id)

    deliveries = [
        Delivery(name, open_channel(channel), Delivered(rt.state / f"{name}.delivered"), report)
        for name, channel in settings.channels.items()
    ]
    intake = Intake(rt.bus, deliveries, partial(notable, names=names), rt.rejects.reject)
    work = [rt.spawn(delivery.run(), "delivery") for delivery in deliveries]
    acknowledging = rt.spawn(intake.acknowledge(), "acknowledge")
    taking = [rt.spawn(intake.keep(), "keep"), rt.spawn(intake.run(), "intake")]
    await _first(rt.stopping, changed)
    await end(*work, *taking)
    await intake.give_back()
    if not rt.stopping.is_set():
        await end(acknowledging)


async def _first(*events: asyncio.Event) -> None:
    """Return when one of them is set."""
    waiting = [asyncio.create_task(event.wait()) for event in events]
    try:
        await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
    finally:
        await end(*waiting)
