"""Collects the evidence about a running cluster, over its bus. Every wait has a deadline."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

from holdfast.bus import subjects
from holdfast.checks import ports as search
from holdfast.client.leader import LEADER_WITHIN, read_status, wall_time_of
from holdfast.config import ClusterFile, examination, ports
from holdfast.console.config.validation import judge
from holdfast.console.deploy import custody
from holdfast.console.doctor.access import ASK_WITHIN, Access, Asker
from holdfast.console.doctor.evidence import Evidence, Examined, Running, Unexamined
from holdfast.errors import HoldfastError
from holdfast.events import decode_data, decode_envelope
from holdfast.events.hands import GroupStarted
from holdfast.history import channels
from holdfast.history.feed import replay
from holdfast.keys import clocks, pins
from holdfast.local import gatherer
from holdfast.wire import (
    Refused,
    StatusReply,
    StatusRequest,
    Tried,
    TryReply,
    TryRequest,
)
from holdfast.wire.inspections import FactsReply, FactsRequest

CLOCK_READINGS = 3
FACTS_WITHIN, TRY_WITHIN, TRY_ALL_WITHIN, RECORD_WITHIN = 30.0, 20.0, 60.0, 20.0
TRIED_AT_ONCE = 4
LOOK_THERE = "run `holdfast doctor` on that place, and see the log of its failover_decider"
SILENT = Unexamined("it does not answer", f"is it on? If so, {LOOK_THERE}")
NO_LEADER = Unexamined(
    "no leading decider answers, so nothing would fail over",
    "start most of the voters, and let them reach each other",
)


async def collect(access: Access, asker: Asker | HoldfastError) -> Evidence:
    """As much as can be had. This machine is examined directly if its decider does not answer."""
    cluster, running, leaderless = access.last_known(), None, None
    found: dict[str, Examined | Unexamined] = {}
    closed: list[search.ClosedPorts] = []
    if isinstance(asker, HoldfastError):
        leaderless = Unexamined(f"{asker.place}: {asker.problem}", asker.cure)
    else:
        in_use = await asker.configurations()
        cluster = in_use[0] if in_use else cluster
        places = await asyncio.gather(*(_examine(asker, one) for one in cluster.places()))
        found = dict(zip(cluster.places(), places, strict=True))
        answering = {place for place, result in found.items() if result is not SILENT}
        closed = await search.find(search.OverBus(asker.bus), ports.needs(cluster), answering)
        running = await _running(asker, cluster) if in_use else None
        leaderless = None if running else NO_LEADER
    unexamined = {name: one for name, one in found.items() if isinstance(one, Unexamined)}
    if access.place in cluster.places() and not isinstance(found.get(access.place), Examined):
        with contextlib.suppress(HoldfastError):
            found[access.place] = await _examine_here(access, cluster)
    return Evidence(
        cluster=cluster,
        judged=await asyncio.to_thread(judge, cluster),
        examined={name: one for name, one in found.items() if isinstance(one, Examined)},
        unexamined=unexamined,
        closed=closed,
        running=running,
        leaderless=leaderless,
        keys=pins.Current(access.secrets).get(),
        custody=custody.risks(access.secrets),
    )


async def compare_clock(read: Callable[[], Awaitable[list[float]]]) -> clocks.Clock | None:
    """Return the quickest of some readings of a clock, or None if there was none."""
    found = [clock for _ in range(CLOCK_READINGS) for clock in await clocks.compare(read)]
    return min(found, key=lambda clock: clock.error, default=None)


async def _examine(asker: Asker, place: str) -> Examined | Unexamined:
    if (clock := await compare_clock(lambda: wall_time_of(asker.bus, place, ASK_WITHIN))) is None:
        return SILENT
    reply = await asker.ask(FactsRequest(place=place), FactsReply, FACTS_WITHIN)
    if isinstance(reply, FactsReply):
        return Examined(facts=reply.facts, clock=clock, devices=reply.devices)
    why = reply.reason if isinstance(reply, Refused) else f"no answer in {FACTS_WITHIN:.0f} s"
    cure = "see `dmesg` there, and `holdfast health`"
    return Unexamined(f"it could not be examined: {why}", cure, answers=True)


async def _examine_here(access: Access, cluster: ClusterFile) -> Examined:
    plan = examination.plan(cluster, access.place, str(access.states[access.place]))
    async with gatherer.started(access.place) as running:
        facts = await running.run(gatherer.STEP_WITHIN, gatherer.gather, plan)
        return Examined(facts=facts, clock=clocks.OWN)


async def _running(asker: Asker, cluster: ClusterFile) -> Running | None:
    tried, ran_on, (_, complaints) = await asyncio.gather(
        _try_groups(asker, cluster),
        _ran_on(asker),
        channels.check(asker.bus, cluster.notifications.channels),
    )
    status = await asker.insist(StatusRequest(), StatusReply, LEADER_WITHIN)
    if status is None:
        return None
    with contextlib.suppress(HoldfastError):  # the newest status, if one can be had
        status = await read_status(asker.bus)
    return Running(status=status, tried=tried, ran_on=ran_on, channels=complaints)


async def _try_groups(asker: Asker, cluster: ClusterFile) -> dict[str, list[Tried]]:
    found, slots = {}, asyncio.Semaphore(TRIED_AT_ONCE)

    async def try_one(group: str) -> None:
        async with slots:
            reply = await asker.ask(TryRequest(group=group), TryReply, TRY_WITHIN)
        if isinstance(reply, TryReply):
            found[group] = reply.nodes

    enabled = [name for name, group in cluster.groups.items() if group.enabled]
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(asyncio.gather(*map(try_one, enabled)), TRY_ALL_WITHIN)
    return found


async def _ran_on(asker: Asker) -> dict[str, list[str]] | None:
    found: dict[str, set[str]] = {}
    try:
        async with asyncio.timeout(RECORD_WITHIN):
            async for raw in replay(asker.bus, subject=subjects.event("group_started")):
                with contextlib.suppress(HoldfastError):  # `audit verify` reports such an event
                    data = decode_data(decode_envelope(raw, place="the record"))
                    if isinstance(data, GroupStarted):
                        found.setdefault(data.group, set()).add(data.node)
    except TimeoutError, HoldfastError:
        return None
    return {group: sorted(nodes) for group, nodes in found.items()}
