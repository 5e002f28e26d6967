"""Publishes the events that were stored with a record, and that its writer has not told (I14)."""

import asyncio
import logging
from collections.abc import Callable
from datetime import datetime

from holdfast.bus import jetstream, subjects
from holdfast.bus.bus import Bus
from holdfast.bus.debts import Debts
from holdfast.bus.streams import CALL_TIMEOUT
from holdfast.errors import HoldfastError
from holdfast.events.owed import Owed
from holdfast.local import ticks
from holdfast.outbox.lookup import made, published
from holdfast.outbox.outbox import Outbox

EVERY = 1.0
_log = logging.getLogger("holdfast.outbox")


async def run(
    bus: Bus,
    outbox: Outbox,
    debts: Debts,
    responsible: Callable[[], bool] = lambda: True,
    *,
    patience: float = 0.0,
) -> None:
    """Publish the missing events until cancelled.

    `patience` gives a writer that may be alive that many seconds to publish its events itself.
    """
    while True:
        await asyncio.sleep(ticks.until(EVERY))
        if not (responsible() and (waiting := {owed.id for owed in debts.due()})):
            continue
        await asyncio.sleep(patience)
        try:
            # After a restart the events may be in this service's own spool.
            if await outbox.flush(EVERY):
                await _publish(bus, outbox, debts, [o for o in debts.due() if o.id in waiting])
        except HoldfastError as error:
            _log.info("the events that records owe are not checked yet: %s", error)


async def _publish(bus: Bus, outbox: Outbox, debts: Debts, due: list[Owed]) -> None:
    if not due:
        return
    call = f"STREAM.INFO.{subjects.EVENT_STREAM}"
    log = (await jetstream.api(bus, call, {}, timeout=CALL_TIMEOUT))["state"]
    found = await published(bus, due)
    for owed in due:
        dropped = log["first_seq"] > 1 and made(owed.id) < datetime.fromisoformat(log["first_ts"])
        if owed.id in found or dropped or (draft := owed.draft()) is None:
            debts.note(owed.id, True)
        else:
            outbox.emit(draft)
