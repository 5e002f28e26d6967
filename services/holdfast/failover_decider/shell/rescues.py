"""Asks for rescues before this decider may lead, and tells old machines of this place's own."""

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Sized

import msgspec

from holdfast import clock
from holdfast.errors import HoldfastError
from holdfast.failover_decider.core.messages import RescuesChecked
from holdfast.failover_decider.core.state import State
from holdfast.local import ticks
from holdfast.local.stopping import unless_stopping
from holdfast.rescue import files, notices, sides
from holdfast.rescue.mark import SUPERSEDED
from holdfast.rescue.runtime import Standalone
from holdfast.service import Runtime

EVERY, AT_FIRST = 1.0, 0.1
LASTS = 30.0
"""Seconds. The finding is renewed at half of that, so no failover waits for a question."""

_log = logging.getLogger("holdfast.decider")


async def watch(
    rt: Runtime,
    state: Callable[[], State],
    other_voters: Callable[[], Awaitable[Sized]],
    feed: Callable[[RescuesChecked], None],
) -> None:
    """Until a rescue is found, or cancelled."""
    others = [name for name in rt.cluster.places() if name != rt.place]
    while True:
        now = clock.monotonic()
        left = (state().may_lead_until or 0.0) - now
        # A rescued host's monitor is still heard, and its recovery is not.
        hosts = [one for one in state().nodes.values() if one.node != rt.place]
        heard = [one.recovery_heard > max(0.0, now - rt.timing.suspect_after) for one in hosts]
        # Silence means nothing while this machine's own network is not up.
        renews = left < LASTS / 2 and (any(heard) or bool(await other_voters()))
        # After a boot, a survivor that is slow must not count as one that has rescued nothing.
        patience = notices.ASK_WITHIN if state().may_lead_until else LASTS
        if not all(heard) and (
            found := await notices.ask(rt.cluster, others, rt.secrets, patience)
        ):
            break
        if renews:
            feed(RescuesChecked(LASTS))
        await asyncio.sleep(ticks.until(EVERY) if renews or left > 0 else AT_FIRST)
    _log.critical("%s: this place votes no more", found[0].sentence())
    feed(RescuesChecked(0.0))
    await asyncio.to_thread(files.store, rt.home.state / SUPERSEDED, found[0])


async def main(rt: Standalone) -> None:
    """Serve the notices and the account of a place that has left its cluster."""
    addresses, account = rt.cluster.places()[rt.place].all_addresses(), b""

    async def keep_account() -> None:
        nonlocal account
        while True:
            with contextlib.suppress(HoldfastError):
                own = await asyncio.to_thread(
                    sides.own_account, rt.cluster, rt.place, rt.state.parent
                )
                account = msgspec.json.encode(own) + b"\n"
            await asyncio.sleep(ticks.until(EVERY))

    async def serve() -> None:
        port = rt.cluster.own_rescue_port(rt.place)
        sending = notices.serve(addresses, rt.mark.notices, lambda: account, port)
        await asyncio.gather(keep_account(), sending)

    await unless_stopping(rt.stopping, serve(), "notices")
