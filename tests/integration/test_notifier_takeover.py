"""A notifier takes over at once from one whose host is suspected, with the shipped permissions."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, suppress
from pathlib import Path

import nats.errors
import pytest

from holdfast.bus.bus import Bus
from holdfast.bus.subjects import EVENT_STREAM
from holdfast.events.health import NodeCleared, NodeSuspected
from holdfast.local.stopping import end
from holdfast.notifier.shell import intake
from holdfast.notifier.shell.delivery import Ticket
from holdfast.notifier.shell.takeover import FETCHED_WITHIN, WORKER, Takeover
from tests.support.clocks import step_clock
from tests.support.nats import MakeServers
from tests.support.notifiers import Notifiers, notifiers
from tests.support.users import bus_as
from tests.support.waiting import until

NEVER = 3600.0


class Notifier:
    """Takes every event, and finishes none."""

    def __init__(self, bus: Bus, place: str) -> None:
        self.taken: list[int] = []
        self.leader = ""
        takeover = Takeover(bus, place, lambda: self.leader)
        self.intake = intake.Intake(bus, [self], lambda _: True, bus.reject, (), takeover.pinned)
        work = (self.intake.run(), takeover.announce(), takeover.stand_by())
        self.tasks = [asyncio.create_task(one) for one in work]

    def offer(self, ticket: Ticket) -> None:
        self.taken.append(int(ticket.envelope.sequence))


@pytest.fixture
async def pair(
    make_nats: MakeServers, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[tuple[Notifiers, Notifier, Notifier]]:
    """alpha works, and has the first event; beta stands by. The server never steps in."""
    monkeypatch.setattr(intake, "ACK_WAIT", NEVER)
    monkeypatch.setitem(intake.SETTINGS, "priority_timeout", NEVER)
    async with notifiers(make_nats, tmp_path, "") as world, AsyncExitStack() as stack:

        async def start(place: str) -> Notifier:
            bus = bus_as(f"notifier@{place}", [world.server], tmp_path)
            stack.push_async_callback(bus.close)
            await bus.connect()
            notifier = Notifier(bus, place)
            stack.push_async_callback(end, *notifier.tasks)
            return notifier

        alpha = await start("alpha")
        await world.goes_down()
        async with asyncio.timeout(60):
            while not await _announced(world.operator):  # noqa: ASYNC110
                await asyncio.sleep(0.02)
        await until(lambda: alpha.taken == [1])
        yield world, alpha, await start("beta")


async def _announced(bus: Bus) -> bool:
    with suppress(nats.errors.Error):
        info = await bus.jetstream().consumer_info(EVENT_STREAM, intake.CONSUMER)
        return WORKER in (info.config.metadata or {})
    return False


async def _suspect(world: Notifiers, node: str) -> None:
    await world.record(NodeSuspected(node=node, boot="b", silent_for=1.5), f"node/{node}")


async def test_what_the_lost_notifier_was_given_comes_first(
    pair: tuple[Notifiers, Notifier, Notifier],
) -> None:
    world, alpha, beta = pair
    await end(*alpha.tasks)
    async with asyncio.timeout(60):
        while len(beta.taken) < 3:  # again, since a subscription takes a moment
            await _suspect(world, "alpha")
            await asyncio.sleep(0.3)
    assert beta.taken[:3] == [1, 2, 3]


async def test_a_suspicion_that_the_lost_notifier_was_given_counts(
    pair: tuple[Notifiers, Notifier, Notifier],
) -> None:
    world, alpha, beta = pair
    js = world.operator.jetstream()
    async with asyncio.timeout(60):
        # Both ask for events, so beta has subscribed too. alpha's request outlives its work.
        while (await js.consumer_info(EVENT_STREAM, intake.CONSUMER)).num_waiting != 2:  # noqa: ASYNC110
            await asyncio.sleep(0.02)
    await end(*alpha.tasks)
    await _suspect(world, "alpha")
    await asyncio.sleep(2 * max(FETCHED_WITHIN))  # beta looks, and finds nothing waiting
    await world.record(NodeCleared(node="gamma", boot="b", silent_for=1.5), "node/gamma")
    await until(lambda: len(beta.taken) >= 3)
    assert beta.taken == [1, 2, 3]


async def test_a_suspicion_that_looks_old_counts_only_from_the_leader(
    pair: tuple[Notifiers, Notifier, Notifier], monkeypatch: pytest.MonkeyPatch
) -> None:
    world, alpha, beta = pair
    await end(*alpha.tasks)
    for _ in range(3):
        step_clock(monkeypatch, -7200)
        suspicion = asyncio.create_task(_suspect(world, "alpha"))
        await asyncio.sleep(0)  # it has its time now
        step_clock(monkeypatch, 7200)
        await suspicion
        await asyncio.sleep(0.3)
    assert beta.taken == []
    beta.leader = "/test/alpha/failover_decider"
    await until(lambda: beta.taken[:1] == [1])


async def test_the_suspicion_of_another_host_takes_nothing_away(
    pair: tuple[Notifiers, Notifier, Notifier],
) -> None:
    world, alpha, beta = pair
    await end(*alpha.tasks)
    for _ in range(3):
        await _suspect(world, "gamma")
        await asyncio.sleep(0.3)
    assert beta.taken == []
