"""Waits until a started container is up: until its own health check passes, if it has one."""

import asyncio

from holdfast.kinds.base import ActionFailed
from holdfast.kinds.container.connection import Refused, Unsure
from holdfast.kinds.container.creation import SECOND
from holdfast.kinds.container.engine import Engine
from holdfast.kinds.container.members import ending, layers
from holdfast.kinds.container.models import SERVICE, Container
from holdfast.timing import backoff

POLL_AGAIN, POLL_AT_LEAST = 0.1, 2.0
CHECK_WITHIN = 30.0
"""Seconds, as engines give a health check that names no limit."""
START_AGAIN = 1.0


async def bring_up(engine: Engine, containers: list[Container], *, project: bool) -> None:
    """Start them in order, each when those it depends on are up. The caller limits the time.

    Many projects rely on being restarted until what they need is there: so what fails in one is
    started again for as long as there is time.
    """
    to_end = ending(containers)
    for layer in layers(containers):
        for one in layer:
            if one.state.paused:
                await engine.unpause(one.id)
            elif not one.up:
                await engine.start(one.id)
        for one in layer:
            ends = one.labels.get(SERVICE) in to_end
            while not await _up(engine, one, ends=ends, project=project):
                await asyncio.sleep(START_AGAIN)
                await engine.start(one.id)


async def _up(engine: Engine, one: Container, *, ends: bool, project: bool) -> bool:
    """Wait until it is. False: it failed, and may be started again."""
    pause = POLL_AGAIN
    while True:
        now = await engine.container(one.id)
        if now is None:
            raise ActionFailed(f"{one.called} was removed while it was starting")
        if not now.up:
            if project and now.state.exit_code == 0:
                return True  # it had something to do, and has done it
            if project:
                return False
            raise await ended(engine, now)
        if not ends and await _works(engine, now):
            return True
        await asyncio.sleep(pause)
        pause = backoff(pause, POLL_AT_LEAST)


async def ended(engine: Engine, one: Container) -> ActionFailed:
    """How it did, with its last words."""
    output = await engine.last_output(one.id)
    return ActionFailed(f"{one.called} {one.describe()}{output and ': '}{output}")


async def _works(engine: Engine, one: Container) -> bool:
    """By its health check, run here and now: the engine's first is only due after its interval,
    which is 30 s unless an image says otherwise."""
    if one.state.health and one.state.health.status == "healthy":
        return True
    try:
        return await passes(engine, one)
    except Unsure:
        return False


async def passes(engine: Engine, one: Container) -> bool:
    """Run the container's health check, if it has one, within the check's limit. Raises Unsure."""
    check = one.config.healthcheck
    if check is None or not check.test or check.test[0] == "NONE":
        return True
    form, *words = check.test
    command = ["/bin/sh", "-c", *words] if form == "CMD-SHELL" else words
    try:
        async with asyncio.timeout(check.timeout / SECOND or CHECK_WITHIN):
            return await engine.execute(one.id, command) == 0
    except (Refused, TimeoutError):
        return False
