"""Runs one action on one resource within its time-out, and always returns a result.

"Verify" and "started" mean the same as for the monitor: the configured checks pass. A check that
cannot tell fails neither, since no other node would do better; the monitor reports that check.
"""

import asyncio
import contextlib
from collections.abc import Sequence
from pathlib import Path

from holdfast import checks, clock
from holdfast.checks import databases
from holdfast.checks.result import CheckResult
from holdfast.config.model import ProcessCheck, RedisCheck, Resource
from holdfast.kinds.base import (
    ActionFailed,
    Kind,
    Postponed,
    Running,
    RunsOn,
    Stopped,
    TooSlow,
    Unable,
)
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.local import action_time
from holdfast.local.cgroup import Cgroup
from holdfast.local.stopping import end
from holdfast.recovery.core.messages import ActionDone, RunAction
from holdfast.recovery.core.plan import OVERTIME
from holdfast.recovery.shell.groups.wrappers import ConfirmedKind, discard, migrate, receive
from holdfast.recovery.shell.turns import Turns
from holdfast.structs import replace
from holdfast.wire import Transfer

CHECK_EVERY = 0.05
"""Between tries while something comes up: that a port answers is not an event anywhere."""
ASK_EVERY = 1.0
"""Seconds between two questions whether a starting resource has ended."""
SLOW_EVERY = 2.0
"""The same for what is slower than it may be, and goes on."""
UNSEEN_START = 3.0
"""Seconds that a start is given to come up, or to end, when a check cannot see the resource."""


class Ended(ActionFailed):
    """The process of a start has ended; `how` it did is empty if that is not known."""

    def __init__(self, what: str, how: str) -> None:
        super().__init__(f"{what}: {how}" if how else what)
        self.how = how


class Executor:
    """The resources of one group."""

    def __init__(
        self,
        kinds: dict[str, Kind],
        configs: dict[str, Resource],
        node: str = "",
        turns: Turns | None = None,
        storage: Sequence[str] = (),
    ) -> None:
        """`turns`: those of the node, shared with its other groups. `storage`: as in the plan."""
        self._storage = storage
        self._turns = turns or Turns()
        self._kinds, self._configs, self._node = kinds, configs, node
        self._started: dict[str, Running] = {}
        self.slow = ""
        """What an action waits for that is beyond its time-out, in words."""
        self.overtime = 0.0
        """Seconds by which slow disks have prolonged the job in progress."""
        self.transfer: Transfer | None = None
        """The progress of the migration in flight."""
        self.throttle = 0
        """The percentage of processor time that this migration takes from the guest."""

    def ended(self, resource: str, instance: str) -> str:
        """How the process of that start ended; "" if it runs, or was not started by this object."""
        running = self._started.get(resource)
        if running is None or running.instance != instance or running.died is None:
            return ""
        return running.how()[:800] if running.died.is_set() else ""

    def processes(self, resource: str) -> tuple[list[str], list[int]]:
        """The resource's control groups and its other processes, as far as they are traced."""
        kind = self._kinds.get(resource)
        return kind.processes() if isinstance(kind, ConfirmedKind) else ([], [])

    async def run(self, action: RunAction) -> ActionDone:
        """Never raises for a failed action; the reason is in the result."""
        began = clock.monotonic()
        failed = ActionDone(number=action.number, ok=False, took=0.0)
        try:
            async with self._observing(action, began):
                done = await self._run(action)
        except ActionFailed as error:
            done = replace(
                failed,
                reason=str(error)[:900],
                unbegun=isinstance(error, Unable),
                runs_on=isinstance(error, RunsOn),
                slow=isinstance(error, TooSlow),
                postponed=isinstance(error, Postponed),
                ended=error.how if isinstance(error, Ended) else "",
            )
        except TimeoutError:
            done = replace(failed, reason=f"it did not end within {action.timeout:g} s")
        except OSError as error:
            done = replace(failed, reason=f"{type(error).__name__}: {error}"[:900])
        finally:
            self.slow, self.transfer, self.throttle = "", None, 0
        return replace(done, took=clock.monotonic() - began)

    def _observing(
        self, action: RunAction, began: float
    ) -> contextlib.AbstractAsyncContextManager[None]:
        """Slow storage prolongs the action: neither a kill nor another node would cure that."""

        def waiting() -> set[int]:
            groups, pids = self.processes(action.resource)
            return set(pids).union(*(Cgroup(Path(one)).pids() for one in groups))

        def excused(seconds: float) -> None:
            self.overtime += seconds
            if clock.monotonic() - began > action.timeout:
                self.slow = f"the {action.verb} of {action.resource} waits for its slow disk"

        config = self._configs[action.resource]
        if isinstance(config, FilesystemResource):  # its users are stopped, so the work is its own
            return action_time.observing(config.on_node(self._node).task().storage, None, excused)
        return action_time.observing(
            self._storage, None if config.brings_data else waiting, excused
        )

    async def _run(self, action: RunAction) -> ActionDone:
        kind = self._kinds[action.resource]
        done = ActionDone(number=action.number, ok=True, took=0.0)
        match action.verb:
            case "start":
                # A migrated guest is paused until this start, so it waits for no turn.
                async with contextlib.nullcontext() if action.move else self._turns.taken():
                    running = await self._start(kind, action)
                return replace(done, instance=running.instance, migrated_at=running.resumed_at)
            case "stop":
                stopped = await self._stop(kind, action)
                return replace(
                    done, found=stopped.found, killed=stopped.killed, screenshot=stopped.screenshot
                )
            case "verify":
                return replace(done, checks=await self._verify(kind, action))
            case "receive" | "discard":
                async with asyncio.timeout(action.timeout):
                    await (receive if action.verb == "receive" else discard)(kind, action)
                return done
            case "migrate":
                return replace(done, migrated_at=await self._migrate(kind, action))

    async def _migrate(self, kind: Kind, action: RunAction) -> float:
        """The kind limits the time. After any error, a guest whose process is there runs on."""

        def progress(total: int, remaining: int, sent: int, throttle: int) -> None:
            self.throttle = throttle
            self.transfer = Transfer(total=total, remaining=remaining, sent=sent)

        try:
            return await migrate(kind, action, progress)
        except Exception as error:
            if kind.alive(action.known):
                raise RunsOn(str(error) or repr(error)) from error
            raise

    async def _stop(self, kind: Kind, action: RunAction) -> Stopped:
        """A Redis in a long script would be killed at the time-out, with its data unsaved."""
        own = self._configs[action.resource].checks if action.known.may_run else []
        scripts = [
            asyncio.create_task(databases.end_script(check, action.timeout))
            for check in own
            if isinstance(check, RedisCheck)
        ]
        try:
            async with action_time.timeout(action.timeout + OVERTIME):
                return await kind.stop(action)
        finally:
            await end(*scripts)

    async def _start(self, kind: Kind, action: RunAction) -> Running:
        progress, began = [""], action_time.now()
        limit = action.timeout + action.patience
        slow = asyncio.get_running_loop().call_later(action.timeout, self._report_slow, action)
        try:
            async with action_time.timeout(limit):
                running = self._started[action.resource] = await kind.start(action)
                await self._until_ready(action, running, progress, began + limit)
        except TimeoutError:
            why = f": {progress[0]}" if progress[0] else ""
            raise TooSlow(
                f"not up within {limit:g} s{why}; if it needs longer, raise `start_timeout`"
            ) from None
        finally:
            slow.cancel()
        return running

    def _report_slow(self, action: RunAction) -> None:
        if action.patience:
            self.slow = (
                f"{action.resource} is not up after {action.timeout:g} s (`start_timeout`); it is "
                f"alive and no other node is better, so it has {action.patience:g} s more"
            )

    async def _until_ready(
        self, action: RunAction, running: Running, progress: list[str], until: float
    ) -> None:
        """Until every check passes; fails the moment the process ends."""
        ready = asyncio.create_task(self._until_checks_pass(action, running, progress, until))
        waiting: list[asyncio.Task[object]] = [ready]
        if running.died is not None:
            waiting.append(asyncio.create_task(running.died.wait()))
        try:
            await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
        finally:
            await end(*waiting)
        if running.died is not None and running.died.is_set():
            raise Ended("it ended while it was starting", running.how()[:800])
        ready.result()

    async def _until_checks_pass(
        self, action: RunAction, running: Running, progress: list[str], until: float
    ) -> None:
        """`until`: when the start's time is over. A check that cannot tell must not use it up."""
        setting, now = self._setting(action), action_time.now()
        unseen_until = now + min(UNSEEN_START, (until - now) / 4)
        ask_at = now + ASK_EVERY
        for check in checks.active(self._configs[action.resource]).values():
            while True:
                result = await checks.run(check, setting, (until - action_time.now()) / 4)
                if result.alive:
                    break
                progress[0] = result.reason
                enough = result.unknown and action_time.now() >= unseen_until
                if (self.slow or enough) and running.lives and not await running.lives():
                    raise ActionFailed(f"it ended while it was starting: {result.reason}")
                if running.ended and action_time.now() >= ask_at:
                    if how := await running.ended():
                        raise ActionFailed(f"it ended while it was starting: {how}")
                    ask_at = action_time.now() + ASK_EVERY
                if enough:
                    break
                await asyncio.sleep(SLOW_EVERY if self.slow else CHECK_EVERY)

    async def _verify(self, kind: Kind, action: RunAction) -> int:
        """Every check once more, with as many failures as the monitor allows; how many passed."""
        passed, setting = 0, self._setting(action)
        for check in self._configs[action.resource].checks:
            if isinstance(check, ProcessCheck):
                if not kind.alive(action.known):
                    how = self.ended(action.resource, action.known.instance)
                    raise Ended("its process is gone", how)
                passed += 1
                continue
            for _ in range(check.failures):
                result = await self._check(check, setting)
                if result.ok or result.unknown:
                    break
            else:
                raise ActionFailed(f"check {checks.kind(check)}: {result.reason}")
            passed += result.ok
        return passed

    async def _check(self, check: checks.ActiveCheck, setting: checks.Setting) -> CheckResult:
        """A check that times out is repeated until its deadline has passed in the action's time."""
        began, before = action_time.now(), self.overtime
        while (result := await checks.run(check, setting)).slow and self.overtime > before:
            if action_time.now() - began >= check.deadline:
                break
            before = self.overtime
        return result

    def _setting(self, action: RunAction) -> checks.Setting:
        config = self._configs[action.resource]
        return checks.Setting.of(config, action.group, action.resource, action.epoch, self._node)
