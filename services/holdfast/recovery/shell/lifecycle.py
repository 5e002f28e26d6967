"""The machine's boot and shutdown: groups start after the units they need, and stop before them.

Recovery's unit is ordered after everything that groups depend on, so that a shutdown ends it first.
At boot it starts ahead of that order (holdfast-early.service) to hold the node's lease, and
`Booting` waits for the units that it has overtaken.

During a shutdown `Leaving` stops the groups and reports so in every pulse. The deciders then
recognise a reboot, and start the groups elsewhere at once. A live guest first gets the time to be
migrated. A request to end only the recovery service is no shutdown (I10).
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable, Mapping

from holdfast import clock, ids
from holdfast.events import Draft, Health, Layer
from holdfast.events.fields import node_entity
from holdfast.events.health import HealthSignal
from holdfast.local import shutdown
from holdfast.local.shutdown import systemctl
from holdfast.probes import ProbeName
from holdfast.recovery.core.decide import MIGRATION_ORDERED_WITHIN
from holdfast.recovery.core.messages import ShutdownBegan
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.shell.groups.actor import Actor
from holdfast.service import Runtime

SHUTTING_DOWN = "the machine is shutting down cleanly"
FINAL_PULSES = 6
"""Pulses after the last group has stopped: one may get lost, and who leads begins to act."""
FINAL_PULSES_WITHIN = 10.0
"""Seconds for which a bus that is away is waited for with that."""
STOP_BEGINS_WITHIN = 1.0
"""Seconds within which every group has begun to stop."""
SHUTDOWN_POLL_INTERVAL = 1.0
_log = logging.getLogger("holdfast.recovery")
UNIT = "holdfast@recovery.service"
BOOT_TIMEOUT = 180.0
"""Seconds after which groups start anyway. A mount takes 90 s to fail; some units never do."""
BOOT_POLL_INTERVAL = 0.5


class Leaving:
    """Whether this node leaves, and the way there. `reason` is empty while it does not."""

    def __init__(
        self,
        rt: Runtime,
        actors: Mapping[str, Actor],
        emit: Callable[[Draft], object],
        changed: Callable[[], object],
    ) -> None:
        self._rt, self._actors = rt, actors
        self._emit, self._changed = emit, changed
        self.reason = ""
        self._moved = asyncio.Event()
        self._stopped: asyncio.Task[None] | None = None
        self._polling = asyncio.Lock()
        self._polled_at = -SHUTDOWN_POLL_INTERVAL

    async def before_exit(self) -> None:
        """This service is told to end: with the machine, the groups go first."""
        if self.reason or await shutdown.under_way(asked_to_end=True):
            await self._leave()
            await self._send_final_pulses()

    async def explains_a_failure(self) -> bool:
        """Return whether the machine shuts down, which ends many resources at once."""
        # Read before the lock, so that all who wait for a slow systemd share its next answer.
        failed_at = clock.monotonic()
        async with self._polling:
            if not self.reason and failed_at - self._polled_at >= SHUTDOWN_POLL_INTERVAL:
                self._polled_at = clock.monotonic()
                if await shutdown.under_way() and not self.reason:
                    self.reason = SHUTTING_DOWN
                    self._rt.spawn(self._leave_and_poll(), "leaving")
        return bool(self.reason)

    def group_changed(self) -> None:
        """A group has moved on."""
        self._moved.set()

    async def _leave_and_poll(self) -> None:
        """Nobody has told this service to end yet: if the machine stays up after all, go on."""
        await self._leave()
        while True:
            await asyncio.sleep(SHUTDOWN_POLL_INTERVAL)
            if not await shutdown.under_way():
                break
        self._signal(Health.OK, "the machine stays up after all")
        self.reason, self._stopped = "", None
        self._changed()

    async def _leave(self) -> None:
        if self._stopped is None:
            self._stopped = self._rt.spawn(self._stop_all(), "stop with the machine")
        await asyncio.wait({self._stopped})

    async def _stop_all(self) -> None:
        """Until every group was seen to be stopped, or has had all the time it may take."""
        self.reason = SHUTTING_DOWN
        _log.warning("%s: its groups are stopped", SHUTTING_DOWN)
        seen = self._signal(Health.DEGRADED, f"{SHUTTING_DOWN}: its groups are stopped")
        for actor in self._actors.values():
            actor.send(ShutdownBegan(seen, seen, SHUTTING_DOWN))
        self._changed()
        began = clock.monotonic()
        longest = max((_stops_within(a.plan) for a in self._actors.values()), default=0.0)
        while not all(map(_is_stopped, self._actors.values())):
            passed = clock.monotonic() - began
            stuck = [a.plan.group for a in self._actors.values() if not _is_stopped(a)]
            idle = not any(a.state.work or a.state.shutdown for a in self._actors.values())
            if passed > longest or (idle and passed > STOP_BEGINS_WITHIN):
                _log.critical("groups that could not be stopped: %s", ", ".join(stuck))
                return
            self._moved.clear()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(STOP_BEGINS_WITHIN):
                    await self._moved.wait()

    async def _send_final_pulses(self) -> None:
        """Beat on for a moment, so that everybody has heard how the groups are."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(FINAL_PULSES_WITHIN):
                sent = 0
                while sent < FINAL_PULSES:
                    self._changed()
                    await asyncio.sleep(self._rt.timing.pulse_every)
                    sent += self._rt.bus.connected

    def _signal(self, health: Health, reason: str) -> str:
        place = self._rt.place
        data = HealthSignal(
            layer=Layer.HOST_OS,
            node=place,
            observer=place,
            probe=ProbeName.SHUTDOWN,
            state=health,
            previous=Health.OK if health is Health.DEGRADED else Health.DEGRADED,
            reason=reason,
        )
        draft = Draft(id=ids.uuid7(), data=data, entity=node_entity(place))
        self._emit(draft)
        return draft.id


def _stops_within(plan: GroupPlan) -> float:
    migration = MIGRATION_ORDERED_WITHIN + plan.leaves_within if plan.live_guest else 0.0
    return migration + plan.takes("stop")


def _is_stopped(actor: Actor) -> bool:
    return actor.state.work is None and actor.state.all_stopped()


def awaited_units(after: str, jobs: str) -> list[str]:
    """The units of `After=` that are about to start, given what `list-jobs` prints. Pure."""
    rows = (line.split() for line in jobs.splitlines())
    starting = {row[1] for row in rows if len(row) >= 3 and row[2] in ("start", "restart")}
    return sorted(starting.intersection(after.split()))


class Booting:
    """`reason` says what is waited for. Once it is empty it stays so, and `over` is set."""

    def __init__(self) -> None:
        self.reason = ""
        self.over = asyncio.Event()

    async def poll(self) -> None:
        """Ask systemd once. If it does not answer, the last finding stands."""
        jobs = await systemctl("list-jobs", "--no-legend", "--plain", "--full")
        after = await systemctl("show", "--value", "--property", "After", UNIT) if jobs else ""
        if jobs is None or after is None:
            return
        names = ", ".join(awaited_units(after, jobs))[:500]
        reason = names and f"it waits for {names} (see `systemctl list-jobs` there)"
        if reason != self.reason:
            _log.warning("the machine %s", f"is booting: {reason}" if reason else "has booted")
        self.reason = reason

    async def wait(self, changed: Callable[[], object]) -> None:
        """Follow the boot after a first `poll`, until nothing is waited for or time is over."""
        deadline = clock.monotonic() + BOOT_TIMEOUT
        while self.reason and clock.monotonic() < deadline:
            await asyncio.sleep(BOOT_POLL_INTERVAL)
            await self.poll()
        if self.reason:
            _log.error("groups may start after %g s, although %s", BOOT_TIMEOUT, self.reason)
        self.reason = ""
        self.over.set()
        changed()
