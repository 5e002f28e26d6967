"""Watches running containers through the engine's events."""

import asyncio

from holdfast.codes import Code, Coded
from holdfast.events.fields import Health
from holdfast.kinds.base import PAUSED, UNHEALTHY, ActionFailed, Report, ResourceState
from holdfast.kinds.container.engine import Engine, find
from holdfast.kinds.container.members import Members
from holdfast.kinds.container.models import Container
from holdfast.kinds.container.readiness import passes
from holdfast.kinds.container.section import ContainerResource
from holdfast.structs import replace

FALLBACK_POLL = 30.0
"""Seconds without news after which it is asked all the same: one that hangs has none."""
ASK_AGAIN = 1.0
DOUBT_AGAIN = 2.0
"""Seconds between looks while the engine wrongly says "unhealthy": no event tells when it is so."""
RETRIES = 3
"""Failures in a row that make a container unhealthy, unless its health check names a number."""


def make(config: ContainerResource, known: ResourceState) -> ContainerWatcher:
    """For the monitor."""
    count = known.instance.rpartition("/")[2]
    return ContainerWatcher(config, int(count) if count.isdecimal() else 1)


class ContainerWatcher:
    """By the engine's events. While it is restarted or hangs nothing is known, and nothing bad."""

    def __init__(self, config: ContainerResource, count: int) -> None:
        self._config, self._count = config, count
        self._members = Members(config)

    async def run(self, report: Report) -> None:
        """Report each change."""
        while True:
            try:
                engine = find(self._config.engine)
                async with engine.events(self._members.filters) as events:
                    while True:
                        found, doubted = await self._poll(engine)
                        report(*judge(found, self._count))
                        await events.next(DOUBT_AGAIN if doubted else FALLBACK_POLL)
            except ActionFailed as error:
                report(Health.UNKNOWN, str(error))
                await asyncio.sleep(ASK_AGAIN)

    async def _poll(self, engine: Engine) -> tuple[list[Container], bool]:
        """The containers without an "unhealthy" that is not confirmed, and whether there is one."""
        found = await self._members.services(engine)
        suspects = [one for one in found if one.unhealthy]
        if not suspects:
            return found, False
        failing = {one.run for one in suspects if await _fails(engine, one)}
        found = await self._members.services(engine)  # a check also fails if a pause meets it
        doubted = [one for one in found if one.unhealthy and one.run not in failing]
        return [
            replace(one, state=replace(one.state, health=None)) if one in doubted else one
            for one in found
        ], bool(doubted)


async def _fails(engine: Engine, one: Container) -> bool:
    """Whether the health check has failed as often as it may, and fails now.

    Docker sets "unhealthy" at a pause, and keeps it, as after a slow start, until its next check.
    """
    check, health = one.config.healthcheck, one.state.health
    if check is None or health is None or one.state.paused:
        return False
    return health.failing_streak >= (check.retries or RETRIES) and not await passes(engine, one)


def judge(containers: list[Container], count: int) -> tuple[Health, str]:
    """`count` of them ran after the start. Pure."""
    running = [one for one in containers if one.up]
    if len(running) < count:
        ended = [one for one in containers if not one.up]
        # What failed says more than what had ended in order before.
        ended.sort(key=lambda one: one.state.exit_code == 0)
        states = "; ".join(f"{one.called} {one.describe()}" for one in ended)
        return Health.FAILED, states[:400] or "it was removed"
    for one in running:
        if one.state.paused:  # the others' health checks may need it
            reason = f"{PAUSED}: {one.called} waits for `docker unpause`"
            return Health.DEGRADED, Coded(reason, Code.PAUSED)
    for one in running:
        if one.unhealthy:
            return Health.FAILED, Coded(f"{UNHEALTHY} {one.called} fails", Code.UNHEALTHY)
    for one in running:
        if one.state.restarting or one.stopping:
            return Health.DEGRADED, f"{one.called} is {one.describe()}"
    return Health.OK, f"{running[0].called} is {running[0].describe()}" if running else "it runs"
