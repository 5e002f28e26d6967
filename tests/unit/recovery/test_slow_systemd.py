"""Failures that wait for a slow systemd do not each start another `systemctl`."""

import asyncio

from holdfast import clock
from holdfast.local import shutdown
from holdfast.recovery.shell.lifecycle import SHUTDOWN_POLL_INTERVAL, Leaving


async def test_failures_that_come_during_a_slow_answer_share_the_next_one(monkeypatch):
    now, asked_at, answers = 100.0, [], asyncio.Event()

    async def under_way():
        nonlocal now
        asked_at.append(now)
        await answers.wait()
        now += shutdown.ANSWER_WITHIN
        return False

    monkeypatch.setattr(clock, "monotonic", lambda: now)
    monkeypatch.setattr(shutdown, "under_way", under_way)
    leaving, failures = Leaving(None, {}, print, print), []
    for _ in range(5):
        failures.append(asyncio.create_task(leaving.explains_a_failure()))
        await asyncio.sleep(0)
        now += SHUTDOWN_POLL_INTERVAL
    answers.set()
    assert await asyncio.gather(*failures) == [False] * 5
    assert asked_at == [100.0, 107.0]
