"""The wrappers that recovery puts around a kind.

- `ConfirmedKind`: only an empty footprint confirms a stop (I11). The dead man's switch kills the
  same footprint, from before a start until a confirmed stop. An arrival is held in the same way.
- `ChangedKind`: the cluster file changed while the resource ran. Until its next start either
  configuration may be running, so both must confirm a stop.
- `UnmanagedKind`: a resource with `managed = false` is never touched. Its stop proves nothing,
  which is why the cluster file allows such a group only one node.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import ExitStack

from holdfast import clock
from holdfast.kinds.adoptable import Adoptable
from holdfast.kinds.base import (
    ActionFailed,
    Kind,
    Migrating,
    Progress,
    Receiving,
    ResourceState,
    RunAction,
    Running,
    Severable,
    Stopped,
    Unable,
    epoch_instance,
)
from holdfast.kinds.command.kind import CommandKind
from holdfast.local import action_time
from holdfast.recovery.shell.groups import footprints
from holdfast.recovery.shell.groups.footprints import (
    WHILE_RUNNING,
    WHILE_STARTING,
    FootprintTracker,
)
from holdfast.recovery.shell.journal import JournalError
from holdfast.workloads import processes
from holdfast.workloads.deadman import DeadMan
from holdfast.workloads.footprint import Footprint, Traceable
from holdfast.workloads.launcher import LATE
from holdfast.workloads.termination import NotEnded, terminate

TRACE_WITHIN = 0.5
"""Seconds by which a manager that hangs may delay the beginning of a stop."""
LAST_GRACE = 1.5
"""Seconds that leftovers get even if the manager has used up the stop's time."""
RELEASED_WITHIN = 3.0
"""Seconds for the kernel to release a device. A stop that fails for that is repeated."""
POLL = 0.1
NOT_LIVE = "its kind cannot take part in a live migration"
_log = logging.getLogger("holdfast.recovery")


async def receive(kind: Kind, action: RunAction) -> None:
    """As `Receiving.receive`, of any kind."""
    if not isinstance(kind, Receiving):
        raise ActionFailed(NOT_LIVE)
    await kind.receive(action)


async def discard(kind: Kind | None, action: RunAction) -> None:
    """As `Receiving.discard`, of any kind."""
    if isinstance(kind, Receiving):
        await kind.discard(action)


async def migrate(kind: Kind, action: RunAction, progress: Progress) -> float:
    """As `Migrating.migrate`, of any kind."""
    if not isinstance(kind, Migrating):
        raise ActionFailed(NOT_LIVE)
    return await kind.migrate(action, progress)


class ConfirmedKind:
    """`name` is what the dead man's switch knows the resource by."""

    def __init__(self, kind: Kind, tracker: FootprintTracker, dead_man: DeadMan, name: str) -> None:
        self._kind, self._tracker = kind, tracker
        self._dead_man, self._name = dead_man, name
        self._killed_with_lease = False

    async def start(self, action: RunAction) -> Running:
        """Record the footprint, then start, unless the lease is about to end."""
        await self._tracker.begin(action.known, paused=bool(action.move))
        if clock.monotonic() >= self._dead_man.due_at():
            raise ActionFailed(LATE)
        self._dead_man.cut_off(self._name, self.sever)
        try:
            running = await self._kind.start(action)
        except Unable:  # nothing was begun, and no stop follows
            if not action.move:
                self._release()
            raise
        await self._tracker.started(action.known, paused=bool(action.move))
        return running

    async def receive(self, action: RunAction) -> None:
        """Put the guest that will arrive under the switch, unless the lease is about to end."""
        if clock.monotonic() >= self._dead_man.due_at():
            raise ActionFailed(LATE)
        self.hold_arrival(action.known)
        await receive(self._kind, action)

    async def discard(self, action: RunAction) -> None:
        """Let the kind remove the arrival, then end the processes that are left of it."""
        self._tracker.pause()
        await self._tracker.trace(action.known, TRACE_WITHIN)
        await discard(self._kind, action)
        await self._tracker.trace(action.known, strict=True)
        await _end_processes(self._tracker.footprint, action_time.now())
        if action.known.state == "stopped":
            self._release()

    async def migrate(self, action: RunAction, progress: Progress) -> float:
        """The footprint is traced now, so that the stop need not do that during the pause."""
        await self._tracker.trace(action.known, TRACE_WITHIN)
        return await migrate(self._kind, action, progress)

    async def stop(self, action: RunAction) -> Stopped:
        """Let the kind stop the resource, then end what the kernel still has of it."""
        began, known = action_time.now(), action.known
        self._tracker.pause()
        try:
            if not action.move:
                await self._tracker.trace(known, TRACE_WITHIN)
            stopped = await self._kind.stop(action)
            await self._tracker.trace(known, strict=known.may_run)
            footprint = self._tracker.footprint
            deadline = began + min(action.timeout, stopped.within)
            found, killed = await _end_processes(footprint, deadline)
            await _confirm_released(footprint)
        except ActionFailed, OSError:
            self._tracker.follow(known, WHILE_RUNNING, pause=WHILE_RUNNING)
            raise
        if found:
            how = "killed" if killed else "ended"
            _log.warning("%s: processes outlived its stop, and were %s", self._name, how)
        killed |= stopped.killed or self._killed_with_lease
        self._release()
        return Stopped(stopped.found or found or killed, killed, screenshot=stopped.screenshot)

    def alive(self, known: ResourceState) -> bool:
        """As its kind sees it."""
        return self._kind.alive(known)

    def processes(self) -> tuple[list[str], list[int]]:
        """The control groups that hold its processes, and the other processes, the oldest first."""
        others = sorted(self._tracker.footprint.processes, key=lambda one: (one.ticks, one.pid))
        return self._tracker.occupied, [one.pid for one in others]

    def hold(self, known: ResourceState) -> None:
        """What may run is under the switch again."""
        self._kind.hold(known)
        if known.may_run:
            self._tracker.resume(known)
        if known.state != "stopped" and (known.instance or known.token):
            self._dead_man.cut_off(self._name, self.sever)

    def hold_arrival(self, known: ResourceState) -> None:
        """A guest may arrive, or may have arrived: the switch kills it, too."""
        self._dead_man.cut_off(self._name, self.sever)
        self._tracker.follow(known, WHILE_RUNNING, pause=WHILE_STARTING)

    def sever(self) -> None:
        """For the dead man's switch. The kind goes first, so that its manager restarts nothing."""
        footprint = self._tracker.footprint
        # The callbacks run in reverse order, and also after an error.
        with ExitStack() as afterwards:
            afterwards.callback(footprints.remove_addresses, footprint)
            try:
                if footprint.populated():
                    # Noted before the kill, because whoever sees the death may ask at once.
                    self._killed_with_lease = True
                    afterwards.callback(processes.kill, footprint.workload())
            finally:
                if isinstance(self._kind, Severable):
                    self._kind.sever()

    def _release(self) -> None:
        self._dead_man.let_go(self._name)
        self._tracker.forget()
        self._killed_with_lease = False


async def _end_processes(footprint: Footprint, deadline: float) -> tuple[bool, bool]:
    """Whether any was left, and whether any had to be killed. Raises ActionFailed."""
    workload, ended = footprint.workload(), (False, False)
    if footprint.populated():
        try:
            ended = await terminate(workload, max(LAST_GRACE, deadline - action_time.now()))
        except NotEnded as error:
            raise ActionFailed(f"of the processes that it left: {error}") from error
        if footprint.populated():
            raise ActionFailed("its processes are started again, or are hidden from recovery")
    for group in workload.cgroups:
        group.remove()
    return ended


async def _confirm_released(footprint: Footprint) -> None:
    """Return once no mount, device or address is left. Raises ActionFailed."""
    if not (footprint.mounts or footprint.devices or footprint.addresses):
        return
    deadline = action_time.now() + RELEASED_WITHIN
    await asyncio.to_thread(footprints.remove_addresses, footprint)
    while left := await asyncio.to_thread(footprints.leftover, footprint):
        if action_time.now() >= deadline:
            raise ActionFailed(f"it was reported stopped, but {left}: release that by hand")
        await asyncio.sleep(POLL)


class ChangedKind:
    """`forget` makes the journal forget the former configuration; durable when it returns."""

    def __init__(self, former: Kind, now: Kind, forget: Callable[[], Awaitable[None]]) -> None:
        self._former: Kind | None = former
        self._now, self._forget = now, forget

    async def start(self, action: RunAction) -> Running:
        """As the file has it."""
        await self._drop_former()
        return await self._now.start(action)

    async def receive(self, action: RunAction) -> None:
        """As the file has it."""
        await self._drop_former()
        await receive(self._now, action)

    async def discard(self, action: RunAction) -> None:
        """Both ways."""
        await discard(self._former, action)
        await discard(self._now, action)

    async def migrate(self, action: RunAction, progress: Progress) -> float:
        """As the file has it, because the target receives the guest by that file."""
        return await migrate(self._now, action, progress)

    async def _drop_former(self) -> None:
        """The resource was seen to be stopped, so nothing runs as it was."""
        if self._former is not None:
            try:
                await self._forget()
            except JournalError as error:
                raise ActionFailed(f"the journal cannot be written: {error.problem}") from error
            self._former = None

    async def stop(self, action: RunAction) -> Stopped:
        """Both ways. Of commands the new ones first: they may mend the old ones."""
        if self._former is None:
            return await self._now.stop(action)
        ways = [self._former, self._now]
        if isinstance(self._former, CommandKind) and isinstance(self._now, CommandKind):
            ways.reverse()
        found, failures = list[Stopped](), list[ActionFailed]()
        for kind in ways:
            try:
                found.append(await kind.stop(action))
            except ActionFailed as error:
                failures.append(error)
        if failures:
            raise failures[0]
        killed, within = any(one.killed for one in found), min(one.within for one in found)
        screenshot = max(one.screenshot for one in found)
        return Stopped(any(one.found for one in found), killed, within, screenshot)

    async def footprint(self, known: ResourceState) -> Footprint:
        """Of what runs."""
        kind = self._former or self._now
        return await kind.footprint(known) if isinstance(kind, Traceable) else Footprint()

    def sever(self) -> None:
        """Cut off what runs."""
        if isinstance(kind := self._former or self._now, Severable):
            kind.sever()

    def alive(self, known: ResourceState) -> bool:
        """As what runs sees it."""
        return (self._former or self._now).alive(known)

    def hold(self, known: ResourceState) -> None:
        """As what runs."""
        (self._former or self._now).hold(known)


class UnmanagedKind:
    """`name` is what the dead man's switch knows it by while it is managed."""

    def __init__(self, kind: Adoptable, dead_man: DeadMan, name: str) -> None:
        self._kind, self._dead_man, self._name = kind, dead_man, name

    async def start(self, action: RunAction) -> Running:
        """Succeeds if it runs already. The instance tells the monitor how many parts to expect."""
        parts = await self._kind.running()
        if not parts:
            raise Unable("it does not run, and has `managed = false`: start it, or remove that key")
        return Running(f"{epoch_instance(action)}/{len(parts)}")

    async def stop(self, action: RunAction) -> Stopped:
        """Leave it as it is."""
        return Stopped(found=False)

    def alive(self, known: ResourceState) -> bool:
        """As its kind sees it."""
        return self._kind.alive(known)

    def hold(self, known: ResourceState) -> None:
        """Let go of it, in case it was managed until now."""
        self._dead_man.let_go(self._name)
        self._kind.release()
