"""Watches this node's instance of the service that a group follows, on owner and standbys alike.

The service is only looked at: nothing here starts, stops or guards it. The end of its unit or of
its process is an event, and counts at once.
"""

import asyncio
import contextlib
import importlib
import os
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path

from msgspec import UNSET, UnsetType

from holdfast import checks, clock
from holdfast.checks.result import LEAST_SERVER_ERRORS
from holdfast.config.following import unit_of
from holdfast.events import Draft, Health
from holdfast.kinds.base import ActionFailed
from holdfast.local import pidfds, ticks
from holdfast.local.environment import of_resource
from holdfast.local.program_logs import FOLLOWED, ProgramLog
from holdfast.recovery.core.instances import Verdict, worst
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.shell.readiness.outdated import watch_certificates
from holdfast.structs import replace
from holdfast.wire.pulses import Instance

# Recovery also runs without the extra `host`, and a first import can take seconds.
lazy from holdfast.kinds.systemd.manager import manager

RESTART_WITHIN = 2.0
"""Seconds for which a unit may be down in a restart that somebody has ordered."""
WELL_FOR = 1.0
"""Seconds for which a failed instance must pass, so that a crash loop attracts no group."""
ASK_AGAIN, ASK_ANYWAY, SHORTEST_PAUSE = 1.0, 60.0, 0.05
UNANSWERED = 5
"""Errors in a row after which the watch cannot tell. systemd is silent while it is re-executed."""
Note = Callable[[Health, str, int], None]
"""Takes a result, its reason, and how many bad results in a row count."""


class InstanceWatch:
    """Watches for one group. `changed` is called when `report` has changed."""

    def __init__(self, plan: GroupPlan, changed: Callable[[], None]) -> None:
        self._changed = changed
        self._look_again = asyncio.Event()
        self._watches: list[Callable[[Note], Awaitable[None]]] = []
        if followed := plan.follows:
            if followed.unit:
                self._watches.append(partial(_watch_unit, unit_of(followed)))
                self._watches.append(partial(watch_certificates, plan, self._look_again))
            if followed.process:
                self._watches.append(partial(_watch_process, followed.process))
            log = ProgramLog(plan.group, FOLLOWED)
            setting = checks.Setting(of_resource(plan.group, "follows", 0, plan.node), log=log)
            self._watches += [partial(_repeat, check, setting) for check in followed.checks]
        self._verdicts = [Verdict() for _ in self._watches]
        self._recovering: asyncio.TimerHandle | None = None
        self.report: Instance | UnsetType = UNSET
        """Unset if the group follows nothing."""
        if self._watches:
            self.report = Instance(state=Health.UNKNOWN, reason=Verdict().reason)

    def signal(self) -> tuple[Health, str]:
        """Return the state and the reason of the probe `instance`."""
        if not self.report or self.report.state is Health.OK:
            return Health.OK, "its instance works again" if self.report else "it follows nothing"
        return self.report.state, self.report.problem

    def files_changed(self) -> None:
        """Have the served certificates compared with the files again."""
        self._look_again.set()

    def signalled(self, draft: Draft) -> None:
        """Take the event that has reported the present state, so that a move can cite it."""
        if self.report and self.report.state in (Health.FAILED, Health.DEGRADED):
            self.report = replace(self.report, event=draft.id, incident=draft.correlation)

    async def run(self) -> None:
        """Watch until cancelled."""
        try:
            await asyncio.gather(*map(self._keep_watching, range(len(self._watches))))
        finally:
            self._cancel_recovery()

    async def _keep_watching(self, index: int) -> None:
        note = partial(self._note, index)
        while True:
            try:
                await self._watches[index](note)
            except Exception as error:  # a question must not end the service that holds the lease
                why = str(error) if isinstance(error, ActionFailed) else repr(error)
                note(Health.UNKNOWN, why, UNANSWERED)
                await asyncio.sleep(ASK_AGAIN)

    def _note(self, index: int, health: Health, reason: str, failures: int) -> None:
        self._verdicts[index] = self._verdicts[index].after(health, reason, failures=failures)
        failed = self.report and self.report.state is Health.FAILED
        if not failed or worst(self._verdicts).health is Health.FAILED:
            self._publish()
        elif self._recovering is None:
            self._recovering = asyncio.get_running_loop().call_later(WELL_FOR, self._publish)

    def _publish(self) -> None:
        self._cancel_recovery()
        verdict, before = worst(self._verdicts), self.report
        assert before
        if before.state is not verdict.health:
            before = Instance(state=verdict.health, since=clock.monotonic())
        if (report := replace(before, reason=verdict.reason)) != self.report:
            self.report = report
            self._changed()

    def _cancel_recovery(self) -> None:
        if self._recovering is not None:
            self._recovering.cancel()
            self._recovering = None


async def _repeat(check: checks.ActiveCheck, setting: checks.Setting, note: Note) -> None:
    while True:
        began = clock.monotonic()
        result = await checks.run(check, setting)
        if result.server_error:
            # The address stays: the instances usually share the server that has failed.
            note(Health.DEGRADED, result.reason, max(LEAST_SERVER_ERRORS, check.failures))
        else:
            note(Health.OK if result.alive else result.health, result.reason, check.failures)
        took = clock.monotonic() - began
        await asyncio.sleep(max(SHORTEST_PAUSE, ticks.within(check.interval - took)))


async def _watch_unit(name: str, note: Note) -> None:
    await asyncio.to_thread(importlib.import_module, "holdfast.kinds.systemd.manager")
    async with manager(watch=name) as systemd:
        down_since: float | None = None
        while True:
            unit, wait = await systemd.unit(name), ASK_ANYWAY
            down_since = None if unit.up else down_since or clock.monotonic()
            if down_since is None:
                note(Health.OK, "", 1)
            elif unit.job and (left := down_since + RESTART_WITHIN - clock.monotonic()) > 0:
                wait = left
            else:
                note(Health.FAILED, f"{name} does not run: see `systemctl status {name}`", 1)
            await systemd.changed(wait)


async def _watch_process(name: str, note: Note) -> None:
    while True:
        if (pid := await asyncio.to_thread(_process_named, name)) is None:
            note(Health.FAILED, f"no process is named {name}", 1)
            await asyncio.sleep(ticks.until(ASK_AGAIN))
            continue
        with contextlib.suppress(ProcessLookupError):
            pidfd = pidfds.of(pid)
            ended, loop = asyncio.Event(), asyncio.get_running_loop()
            try:
                loop.add_reader(pidfd, ended.set)
                note(Health.OK, "", 1)
                # A process can also change its name, by executing another program.
                await ticks.wait(ended, ASK_ANYWAY)
            finally:
                loop.remove_reader(pidfd)
                os.close(pidfd)


def _process_named(name: str) -> int | None:
    """Return a living process of that name."""
    for pid in filter(str.isdecimal, os.listdir("/proc")):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            head, _, tail = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b") ")
            if head.partition(b"(")[2] == name.encode() and tail[:1] not in b"ZX":
                return int(pid)
    return None
