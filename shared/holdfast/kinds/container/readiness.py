"""Waits until a started container is up: until its own health check passes, if it has one."""

import asyncio
import math
from dataclasses import dataclass, field

from holdfast.kinds.base import ActionFailed
from holdfast.kinds.container.connection import Refused, Unsure
from holdfast.kinds.container.creation import SECOND
from holdfast.kinds.container.engine import Engine
from holdfast.kinds.container.members import ending, layers
from holdfast.kinds.container.models import SERVICE, Container
from holdfast.local import action_time
from holdfast.local.program_logs import ProgramLog
from holdfast.timing import backoff

POLL_AGAIN, POLL_AT_LEAST = 0.1, 2.0
CHECK_WITHIN = 30.0
"""Seconds, as engines give a health check that names no limit."""
START_AGAIN = 1.0
KEPT_LINES = 40


async def bring_up(
    engine: Engine,
    containers: list[Container],
    *,
    project: bool,
    retry_for: float = math.inf,
    log: ProgramLog | None = None,
) -> list[Container]:
    """Start them in order, each when those it depends on are up. The caller limits the time.

    Many projects rely on being restarted until what they need is there: so what fails in one is
    started again for `retry_for` seconds, also if it had been up. Returns the containers as they
    were last seen: each is up, or has ended with 0.
    """
    start = _Start(engine, ending(containers), project, action_time.now() + retry_for, log)
    found: list[Container] = []
    for layer in layers(containers):
        for one in layer:
            if one.state.paused:
                await engine.unpause(one.id)
            elif not one.up:
                await engine.start(one.id)
        found = await start.until_up([*found, *layer])
    return found


@dataclass(slots=True)
class _Start:
    engine: Engine
    to_end: set[str]
    project: bool
    retry_until: float
    log: ProgramLog | None
    working: set[str] = field(default_factory=set)
    """Each `Container.run` whose health check has passed."""

    async def until_up(self, begun: list[Container]) -> list[Container]:
        """Ends with a look at all, since one may fail during the health check of another."""
        pause = POLL_AGAIN
        while True:
            found = [await self._inspect(one) for one in begun]
            # A service of a project that has ended with 0 had something to do, and has done it.
            failed = [
                one for one in found if not one.up and (one.state.exit_code or not self.project)
            ]
            awaited = [one for one in found if one.up and one.run not in self.working]
            if not failed and not awaited:
                return found
            if failed and (not self.project or action_time.now() >= self.retry_until):
                raise await ended(self.engine, failed[0], self.log)
            for one in awaited:
                if one.labels.get(SERVICE) not in self.to_end and await _works(self.engine, one):
                    self.working.add(one.run)
            if failed:
                await asyncio.sleep(START_AGAIN)
                for one in failed:
                    await self.engine.start(one.id)
                pause = POLL_AGAIN
            elif any(one.run not in self.working for one in awaited):
                await asyncio.sleep(pause)
                pause = backoff(pause, POLL_AT_LEAST)

    async def _inspect(self, one: Container) -> Container:
        now = await self.engine.container(one.id)
        if now is None:
            raise ActionFailed(f"{one.called} was removed while it was starting")
        return now


async def ended(engine: Engine, one: Container, log: ProgramLog | None) -> ActionFailed:
    """Say how a container has ended. Its last lines go to `log`: the next start may remove it."""
    how = f"{one.called} {one.describe()}"
    if log is not None:
        how += log.keep(how, "\n".join(await engine.output(one.id, KEPT_LINES)).encode())
    return ActionFailed(how)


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
    except Refused, TimeoutError:
        return False
