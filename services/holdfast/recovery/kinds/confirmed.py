"""The rule in front of every kind: only an empty footprint confirms a stop (I11).

The dead man's switch kills the same footprint, from before a start until a confirmed stop.
"""

import asyncio
import logging

from holdfast import clock
from holdfast.kinds.base import (
    ActionFailed,
    Kind,
    ResourceState,
    RunAction,
    Running,
    Severable,
    Stopped,
    Unable,
)
from holdfast.recovery import residue
from holdfast.recovery.tracker import WHILE_RUNNING, Tracker
from holdfast.workloads import processes
from holdfast.workloads.deadman import DeadMan
from holdfast.workloads.footprint import Footprint
from holdfast.workloads.launcher import LATE
from holdfast.workloads.termination import NotEnded, terminate

TRACE_WITHIN = 0.5
"""Seconds by which a manager that hangs may delay the beginning of a stop."""
LAST_GRACE = 1.5
"""Seconds that leftovers get even if the manager has used up the stop's time."""
RELEASED_WITHIN = 3.0
"""Seconds for the kernel to release a device. A stop that fails for that is repeated."""
POLL = 0.1
_log = logging.getLogger("holdfast.recovery")


class ConfirmedKind:
    """`name` is what the dead man's switch knows the resource by."""

    def __init__(self, kind: Kind, tracker: Tracker, dead_man: DeadMan, name: str) -> None:
        self._kind, self._tracker = kind, tracker
        self._dead_man, self._name = dead_man, name
        self._killed_with_lease = False

    async def start(self, action: RunAction) -> Running:
        """Record the footprint, then start, unless the lease is about to end."""
        await self._tracker.begin(action.known)
        if clock.monotonic() >= self._dead_man.due_at():
            raise ActionFailed(LATE)
        self._dead_man.cut_off(self._name, self.sever)
        try:
            running = await self._kind.start(action)
        except Unable:  # nothing was begun, and no stop follows
            self._release()
            raise
        await self._tracker.started(action.known)
        return running

    async def stop(self, action: RunAction) -> Stopped:
        """Let the kind stop the resource, then end what the kernel still has of it."""
        began, known = clock.monotonic(), action.known
        self._tracker.pause()
        try:
            await self._tracker.trace(known, TRACE_WITHIN)
            stopped = await self._kind.stop(action)
            await self._tracker.trace(known)
            footprint = self._tracker.footprint
            deadline = began + min(action.timeout, stopped.within)
            found, killed = await _end_processes(footprint, deadline)
            await _confirm_released(footprint)
        except ActionFailed:
            self._tracker.follow(known, WHILE_RUNNING, pause=WHILE_RUNNING)
            raise
        if found:
            how = "killed" if killed else "ended"
            _log.warning("%s: processes outlived its stop, and were %s", self._name, how)
        killed |= stopped.killed or self._killed_with_lease
        self._release()
        return Stopped(found=stopped.found or found or killed, killed=killed)

    def alive(self, known: ResourceState) -> bool:
        """As its kind sees it."""
        return self._kind.alive(known)

    def hold(self, known: ResourceState) -> None:
        """What may run is under the switch again."""
        self._kind.hold(known)
        if known.may_run:
            self._tracker.resume(known)
        if known.state != "stopped" and (known.instance or known.token):
            self._dead_man.cut_off(self._name, self.sever)

    def sever(self) -> None:
        """For the dead man's switch. The kind goes first, so that its manager restarts nothing."""
        footprint = self._tracker.footprint
        # Noted before the kill, because whoever sees the death may ask at once.
        self._killed_with_lease |= (populated := footprint.populated())
        try:
            if isinstance(self._kind, Severable):
                self._kind.sever()
        finally:
            if populated:
                processes.kill(footprint.workload())
            residue.remove_addresses(footprint)

    def _release(self) -> None:
        self._dead_man.let_go(self._name)
        self._tracker.forget()
        self._killed_with_lease = False


async def _end_processes(footprint: Footprint, deadline: float) -> tuple[bool, bool]:
    """Whether any was left, and whether any had to be killed. Raises ActionFailed."""
    workload, ended = footprint.workload(), (False, False)
    if footprint.populated():
        try:
            ended = await terminate(workload, max(LAST_GRACE, deadline - clock.monotonic()))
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
    deadline = clock.monotonic() + RELEASED_WITHIN
    await asyncio.to_thread(residue.remove_addresses, footprint)
    while left := await asyncio.to_thread(residue.left, footprint):
        if clock.monotonic() >= deadline:
            raise ActionFailed(f"it was reported stopped, but {left}: release that by hand")
        await asyncio.sleep(POLL)
