"""Shared ticks: whatever the wall clock says, a pause is never longer than was asked for."""

import asyncio
import random
from types import SimpleNamespace

import pytest

from holdfast.local import ticks


def set_wall_clock(monkeypatch: pytest.MonkeyPatch, seconds: float) -> None:
    monkeypatch.setattr(ticks, "time", SimpleNamespace(time=lambda: seconds))


def test_no_wall_clock_lengthens_a_pause_or_removes_it(monkeypatch: pytest.MonkeyPatch) -> None:
    draw = random.Random(1)
    for _ in range(2000):
        set_wall_clock(monkeypatch, draw.choice([0.0, -1.0, 1.0, 2e9]) * draw.random())
        seconds = draw.choice([0.001, 0.2, 0.25, 1.0, 7.3, 3600.0])
        assert seconds / 10.01 < ticks.until(seconds) <= seconds
        assert max(0.0, seconds - ticks.BASE) < ticks.within(seconds) <= seconds


@pytest.mark.parametrize("now", [1000.01, 1000.1, 1000.2])
def test_pauses_that_begin_apart_end_together(monkeypatch: pytest.MonkeyPatch, now: float) -> None:
    set_wall_clock(monkeypatch, now)
    assert now + ticks.until(0.25) == pytest.approx(1000.25)
    assert now + ticks.until(1.0) == now + ticks.within(1.0) == pytest.approx(1001.0)
    assert ticks.within(0.3) == 0.3


async def test_a_wait_ends_with_the_event_or_with_the_tick() -> None:
    async with asyncio.timeout(30):
        await ticks.wait(asyncio.Event(), 0.01)
        event = asyncio.Event()
        asyncio.get_running_loop().call_soon(event.set)
        await ticks.wait(event, 3600.0)
