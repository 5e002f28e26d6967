"""Publishes the events that an earlier leader has stored and not published (I14)."""

import asyncio
import logging
from collections.abc import Callable
from datetime import datetime

from holdfast.bus import jetstream, subjects
from holdfast.bus.streams import CALL_TIMEOUT
from holdfast.errors import HoldfastError
from holdfast.failover_decider.status.owed import Debts
from holdfast.local import ticks
from holdfast.outbox.lookup import made, published
from holdfast.service import Runtime

EVERY = 1.0
_log = logging.getLogger("holdfast.decider")


async def run(rt: Runtime, debts: Debts, leading: Callable[[], bool]) -> None:
    """Until cancelled."""
    while True:
        await asyncio.sleep(ticks.until(EVERY))
        try:
            # After a restart the events may be in this decider's own spool.
            if leading() and debts.due() and await rt.outbox.flush(EVERY):
                await _publish(rt, debts)
        except HoldfastError as error:
            _log.info("the events of the last leader are not checked yet: %s", error)


async def _publish(rt: Runtime, debts: Debts) -> None:
    owed, call = debts.due(), f"STREAM.INFO.{subjects.EVENT_STREAM}"
    log = (await jetstream.api(rt.bus, call, {}, timeout=CALL_TIMEOUT))["state"]
    found = await published(rt.bus, owed)
    for one in owed:
        dropped = log["first_seq"] > 1 and made(one.id) < datetime.fromisoformat(log["first_ts"])
        if one.id in found or dropped or (draft := one.draft()) is None:
            debts.note(one.id, True)
        else:
            rt.outbox.emit(draft)
