"""The notifier service: opens the channels, feeds them from the event log, reports outcomes."""

import asyncio
import logging
from functools import partial

from holdfast.channels.base import ExpiringChannel, ListChannel, NoticeChannel
from holdfast.config.comparison import same
from holdfast.config.notifications import Notifications
from holdfast.events import Envelope
from holdfast.events.fields import service_entity
from holdfast.events.system import ChannelState
from holdfast.local.stopping import end
from holdfast.notifier.core.notifications import UnknownEvents, chosen, notable
from holdfast.notifier.shell import alerts
from holdfast.notifier.shell.delivered import Delivered
from holdfast.notifier.shell.delivery import Delivery, Outcome
from holdfast.notifier.shell.heads import HeadKeeper
from holdfast.notifier.shell.intake import Intake
from holdfast.notifier.shell.notices import MAX_NOTICES, ListSender, Notices, NoticeSender
from holdfast.notifier.shell.record import Record
from holdfast.notifier.shell.requests import Opened, Requests
from holdfast.notifier.shell.takeover import Takeover
from holdfast.rescue.mark import rebuilt
from holdfast.service import Runtime

_log = logging.getLogger("holdfast.notifier")


async def main(rt: Runtime) -> None:
    """Notify until asked to stop. Raises UnknownEvents, MemoryLost."""
    changed = asyncio.Event()
    settings = rt.cluster.notifications

    def reconfigured() -> None:
        if same(rt.cluster.notifications, settings):
            return
        try:
            chosen(rt.cluster.notifications.events)
        except UnknownEvents as error:
            _log.error("the previous notification settings stay in use: %s", error)
        else:
            requests.up_to_date.clear()
            changed.set()

    rt.reconfigured = reconfigured
    record = Record(
        rt.bus, rt.state / "troubles.json", lambda: rt.cluster, rebuilt(rt.secrets).epoch
    )
    requests = Requests(rt, record)
    await requests.serve()
    await HeadKeeper(rt, record).serve()
    takeover = Takeover(rt.bus, rt.place, record.leader)
    rt.spawn(takeover.announce(), "announce")
    rt.spawn(takeover.stand_by(), "stand by")
    while not rt.stopping.is_set():
        changed.clear()
        settings = rt.cluster.notifications
        await _notify(rt, settings, changed, record, requests, takeover)


async def _notify(
    rt: Runtime,
    settings: Notifications,
    changed: asyncio.Event,
    record: Record,
    requests: Requests,
    takeover: Takeover,
) -> None:
    """Until asked to stop, or until there are other settings: what was not delivered by then is
    given back to the stream, and comes again."""
    wanted = partial(notable, names=chosen(settings.events))

    def report(data: Outcome, about: Envelope) -> None:
        own = service_entity(rt.place, rt.service)
        entity = own if isinstance(data, ChannelState) else about.subject
        rt.emit(data, entity=entity, incident=about.correlationid, cause=about.id)

    def tested(delivery: Delivery, about: Envelope) -> None:
        if intake.at_work:  # the channel's state is what the notifier at work finds
            delivery.works(about)

    for_events: list[Delivery] = []
    for_people: dict[str, Delivery] = {}
    requests.channels, work = {}, []
    for name, section in settings.channels.items():
        channel, delivered = section.open(rt.secrets), Delivered(rt.state / f"{name}.delivered")
        if isinstance(channel, NoticeChannel):
            sender = (
                ListSender(channel) if isinstance(channel, ListChannel) else NoticeSender(channel)
            )
            delivery = Delivery(name, sender, delivered, report, limit=MAX_NOTICES)
            for_people[name] = delivery
        else:
            delivery = Delivery(name, channel, delivered, report)
            for_events.append(delivery)
            if isinstance(channel, ExpiringChannel):
                work.append(rt.spawn(alerts.repeat(record, name, channel, wanted), "alerts"))
        requests.channels[name] = Opened(channel, partial(tested, delivery))
        work.append(rt.spawn(delivery.run(), "delivery"))
    requests.up_to_date.set()
    notices = Notices(rt, record, for_people)
    to_people = [notices] if for_people else []
    intake = Intake(rt.bus, for_events, wanted, rt.rejects.reject, to_people, takeover.pinned)
    takeover.ask_again = intake.ask_again
    work.append(rt.spawn(notices.run(lambda: intake.at_work), "notices"))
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
