"""The leader passes the owners of each active group's files on to its standbys.

Nodes cannot address each other. Nothing is asked while a group's nodes have the same accounts.
"""

import asyncio
import contextlib
from collections.abc import Callable

from holdfast import clock
from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.failover_decider.core.placement.placement import alive
from holdfast.failover_decider.core.state import State
from holdfast.local import ticks
from holdfast.ownership import Phase
from holdfast.wire import Acknowledged
from holdfast.wire.accounts import MOST_PAGES, CheckOwners, ListOwners, Owners

POLL_INTERVAL = 10.0
ANSWER_WITHIN = 15.0
MOST_AT_ONCE = 4
"""Groups. Their requests must leave recovery room for orders."""


async def compare_accounts(bus: Bus, state: Callable[[], State]) -> None:
    """Compare the nodes of every group again and again, until cancelled."""
    slots = asyncio.Semaphore(MOST_AT_ONCE)

    async def compare(group: str) -> None:
        async with slots:
            with contextlib.suppress(BusError):  # the last finding stands until the next round
                await _compare(bus, state(), group)

    while True:
        await asyncio.sleep(ticks.until(POLL_INTERVAL))
        if state().leading:
            await asyncio.gather(*map(compare, state().groups))


async def _compare(bus: Bus, state: State, group: str) -> None:
    view, now = state.groups.get(group), clock.monotonic()
    source = view.record.owner if view and view.record.phase == Phase.ACTIVE else None
    boots, accounts, disputed = dict[str, str](), dict[str, str](), False
    for name, node in state.nodes.items():
        report, digest = node.report(group), node.recovery and node.recovery.accounts
        if report and digest and node.boot and alive(state, node, now):
            boots[name], accounts[name] = node.boot, digest
            disputed |= bool(report.id_conflict)
    if source is None or source not in boots or not (disputed or len({*accounts.values()}) > 1):
        return
    for page in range(MOST_PAGES):
        asked = ListOwners(
            group=group, boot=boots[source], page=page, accounts=accounts, disputed=disputed
        )
        subject = subjects.command(source, "recovery")
        found = await bus.request(subject, asked, Owners, timeout=ANSWER_WITHIN)
        if not found.pages:
            return
        for standby in boots.keys() - {source}:
            check = CheckOwners(
                group=group,
                boot=boots[standby],
                source=source,
                found=found,
                accounts=accounts[standby],
            )
            with contextlib.suppress(BusError):
                subject = subjects.command(standby, "recovery")
                await bus.request(subject, check, Acknowledged, timeout=ANSWER_WITHIN)
        if page + 1 >= found.pages:
            return
