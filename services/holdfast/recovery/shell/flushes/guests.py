"""Flushes a guest by freezing its file systems through its agent, and thawing them at once.

A freeze is the only flush that every agent offers. It is not held until the image is cut, so no
other machine or service can keep a guest frozen.
"""

import asyncio
import contextlib
import itertools
import logging
from collections.abc import Callable, Coroutine
from typing import Any

from holdfast.kinds.base import ActionFailed, Unable
from holdfast.kinds.guest_service.agent import Agent, Closed, Refused
from holdfast.kinds.vm import freeze_mark
from holdfast.kinds.vm.virsh import Domain
from holdfast.local.stopping import end
from holdfast.timing import backoff
from holdfast.wire.images import FLUSHED, FlushReply

Spawn = Callable[[Coroutine[Any, Any, None], str], asyncio.Task[None]]
FREEZE_WITHIN = 30
"""Seconds that libvirt waits for the agent's answer."""
LATE_FREEZE = 45.0
"""Seconds after which a freeze without an answer can no longer overtake a thaw. libvirt queues a
command for up to 30 s, also if its sender has died."""
FIRST_PAUSE, LONGEST_PAUSE = 0.25, 2.0
END_WITHIN = 3.0
_log = logging.getLogger("holdfast.recovery")


class Guests:
    """Has at most one freeze for each domain. Its task ends with the thaw, not with the request."""

    def __init__(self, spawn: Spawn, domain: Callable[[str], Domain] = Domain) -> None:
        self._spawn, self._domain = spawn, domain
        self._tasks: dict[str, asyncio.Task[None]] = {}

    def resume(self) -> None:
        """Thaw the guests that an earlier run of this service may have left frozen."""
        for name in freeze_mark.marked_domains():
            thaw = _thaw(self._domain(name), answered=False)
            self._tasks[name] = self._spawn(thaw, f"thaw of {name}")

    async def end(self) -> None:
        """Give a pending thaw a moment. The next run of the service continues what is left."""
        if self._tasks:
            await asyncio.wait(self._tasks.values(), timeout=END_WITHIN)
            await end(*self._tasks.values())

    async def flush(self, name: str, within: float, migrating: Callable[[], bool]) -> FlushReply:
        """Flush the guest, and return the result within that many seconds."""
        result: asyncio.Future[FlushReply] = asyncio.get_running_loop().create_future()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(within):
                # An earlier freeze has missed the latest writes.
                while (earlier := self._tasks.get(name)) and not earlier.done():
                    await asyncio.wait([earlier])
                work = _freeze_and_thaw(self._domain(name), migrating, result.set_result)
                self._tasks[name] = self._spawn(work, f"flush of {name}")
                await asyncio.wait([result])
        if result.done():
            return result.result()
        return FlushReply(problem=f"guest {name} was not flushed within {within:g} s")


async def _freeze_and_thaw(
    domain: Domain, migrating: Callable[[], bool], report: Callable[[FlushReply], None]
) -> None:
    def fail(why: str) -> None:
        report(FlushReply(problem=f"guest {domain.name} {why}"))

    agent = Agent(domain)
    lack = f"guest {domain.name} has no agent that allows fsfreeze: run qemu-guest-agent in it"
    no_agent = FlushReply(problem=lack, flushed=None)
    try:
        if await agent.frozen():
            return report(FLUSHED)  # another program has flushed it, and will thaw it
        if not await agent.freezes():
            return report(no_agent)
    except ActionFailed as error:
        if await _is_off(domain):
            return report(FLUSHED)
        if isinstance(error, Closed | Refused):
            return report(no_agent)
        return fail("is paused, or its agent does not answer")
    # Nothing is awaited between this question and the mark, which keeps a migration from beginning.
    if migrating():
        return fail("is being migrated")
    try:
        freeze_mark.put(domain.name)
    except OSError as error:
        return fail(f"cannot be frozen safely: {error}")
    answered = True
    try:
        await agent.freeze(FREEZE_WITHIN)
    except ActionFailed as error:
        _log.warning("guest %s is not flushed: %s", domain.name, error)
        answered = isinstance(error, Refused)
        late = f"was not flushed within {FREEZE_WITHIN} s, or its agent was lost"
        fail("refused the flush: see the log of its guest agent" if answered else late)
    else:
        report(FLUSHED)
    return await _thaw(domain, answered=answered)


async def _thaw(domain: Domain, *, answered: bool) -> None:
    """Repeat the thaw until it is certain, or the guest is off.

    `answered`: the agent has answered the freeze, so that cannot take effect after a thaw.
    """
    for attempt in itertools.count(1):
        age = freeze_mark.age(domain.name)
        try:
            await Agent(domain).thaw()
            if answered or age is None or age > LATE_FREEZE:
                break
        except ActionFailed as error:
            if await _is_off(domain):
                break
            if attempt in (1, 10, 100, 1000):
                _log.error(
                    "guest %s may be frozen, and the thaw is retried: %s", domain.name, error
                )
        await asyncio.sleep(backoff(FIRST_PAUSE, LONGEST_PAUSE, attempt))
    try:
        freeze_mark.remove(domain.name)
    except OSError as error:
        _log.error("guest %s is thawed, but its mark stays: %s", domain.name, error)


async def _is_off(domain: Domain) -> bool:
    try:
        return (await domain.state()).off
    except ActionFailed as error:
        return isinstance(error, Unable)  # it is not defined here
