"""One rehearsal: its views, its sandbox, its time limit, and the removal of all that it made."""

import asyncio
import contextlib
import importlib
import logging
from collections.abc import Sequence

from holdfast.bus import subjects
from holdfast.bus.bus import BusError
from holdfast.clock import monotonic
from holdfast.config.model import ClusterFile
from holdfast.config.rehearsing import rehearsed, with_followed
from holdfast.config.volume_check import volumes_of
from holdfast.events.rehearsals import MOST_STEPS, Step
from holdfast.local.stopping import end
from holdfast.recovery.core.rehearsals import bounded, cannot, head, interrupted
from holdfast.recovery.shell.rehearsals.record import Pending
from holdfast.service import Runtime
from holdfast.structs import replace
from holdfast.wire.behaviour import Behaviour
from holdfast.wire.rehearsals import Progress, Result
from holdfast.wire.surveys import Endpoint
from holdfast.wire.views import (
    REPLY_WITHIN,
    CloseViews,
    OpenViews,
    View,
    ViewRequest,
    ViewsReply,
    ViewsRequest,
)
lazy from holdfast.recovery.rehearsal import needs
lazy from holdfast.recovery.rehearsal.run import Run

GIVE_WAY_WITHIN = 0.7
"""Seconds after an interruption for which orders wait for the rehearsal's processes to end."""
PREPARE_WITHIN = 60.0
PRODUCTION_WITHIN = 40.0
CLOSE_WITHIN = 5.0
REMOVE_WITHIN = 300.0
FOLLOW_WITHIN = 1.0
LONGEST_LINGER = 3600.0
_log = logging.getLogger("holdfast.recovery")


class Job:
    """Only `give_way` is awaited by real work, and it has a deadline."""

    def __init__(self, rt: Runtime, pending: Pending) -> None:
        self._rt, self.pending = rt, pending
        self.began = monotonic()
        self.result: Result | None = None
        self.leftover = ""
        """Why the last attempt to remove everything failed."""
        self.has_views = False
        """Views may be open under its id."""
        self.compares = False
        """Production's behaviour is wanted, and has not arrived."""
        self.identify: Sequence[Endpoint] = ()
        """The ports whose protocol is all that the operator wants to know."""
        self._production: dict[str, Behaviour] = {}
        self._arrived = asyncio.Event()
        self._steps: list[tuple[str, float]] = []
        self._run: Run | None = None
        self._opening: asyncio.Task[ViewsReply] | None = None
        self._interruption, self._give_way_until = "", 0.0
        self._interrupted, self._loaded = asyncio.Event(), asyncio.Event()
        self._views_may_close = asyncio.Event()
        """After the unmounts, which spares the kernel I/O errors; at once for real work."""
        self._news, self._over = asyncio.Event(), asyncio.Event()

    def interrupt(self, reason: str) -> None:
        """Kill what runs, without waiting. The first reason counts."""
        if not self._interruption:
            self._interruption, self._give_way_until = reason, monotonic() + GIVE_WAY_WITHIN
            self._interrupted.set()
            self._views_may_close.set()
            self._kill()

    def compare_with(self, production: dict[str, Behaviour]) -> None:
        """Take what production does, by resource."""
        self._production, self.compares = production, False
        self._arrived.set()

    async def _await_production(self) -> dict[str, Behaviour]:
        """Empty if no leader tells."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self.began + PRODUCTION_WITHIN - monotonic()):
                if self.compares:
                    await self._arrived.wait()
        return self._production

    def _kill(self) -> None:
        try:
            if self._run is not None:
                self._run.kill()
        except Exception:  # a kind may come from another package, and an order is waiting
            _log.exception("rehearsal %s cannot be killed", self.pending.id)

    async def give_way(self) -> None:
        """Wait a moment for the killed processes, which a probe could take for the real service."""
        left = self._give_way_until - monotonic()
        if left > 0 and not self._over.is_set():
            with contextlib.suppress(OSError):  # includes the time-out
                async with asyncio.timeout(left):
                    await self._loaded.wait()
                    await (await self.sandbox()).ended(left)

    async def sandbox(self) -> Run:
        """The sandbox of this id. Few nodes ever need its code, so a thread imports it now."""
        if self._run is None:
            for module in ("needs", "run"):
                name = f"holdfast.recovery.rehearsal.{module}"
                await asyncio.to_thread(importlib.import_module, name)
            self._run = Run(self.pending.id, self._rt.state)
            self._loaded.set()
            if self._interruption:
                self._kill()
        return self._run

    async def perform(self, cluster: ClusterFile, command: str) -> Result:
        """Rehearse until there is a result, or an interruption. A defect does not end recovery."""
        self.step("prepare")
        work = asyncio.create_task(self._perform(cluster, command), name="rehearsal")
        stop = asyncio.create_task(self._interrupted.wait(), name="end of the rehearsal")
        try:
            await asyncio.wait({work, stop}, return_when=asyncio.FIRST_COMPLETED)
        finally:
            await end(work, stop)
        # Asked first: a program that was killed for real work has not failed.
        if self._interruption:
            result = interrupted(self._interruption)
        elif (error := work.exception()) is not None:
            _log.error("the rehearsal of %s", self.pending.group, exc_info=error)
            cure = f"please report this, with the log of recovery on {self._rt.place}"
            result = replace(cannot("a defect of Holdfast", cure), detail=repr(error))
        else:
            result = work.result()
        without = cluster.groups[self.pending.group].rehearse_without or []
        untried = [f"{name} (`rehearse_without`)" for name in without] + result.untried
        step = "" if result.outcome == "passed" else result.step or self._steps[-1][0]
        return bounded(replace(result, step=step, untried=untried))

    async def _perform(self, cluster: ClusterFile, command: str) -> Result:
        rt, group = self._rt, self.pending.group
        copy = rehearsed(cluster.groups[group])
        copy = with_followed(copy) if self.identify else copy
        cluster = replace(cluster, groups=cluster.groups | {group: copy})
        try:
            async with asyncio.timeout(PREPARE_WITHIN) as deadline:
                run = await self.sandbox()
                if refused := await needs.refusal(cluster, group, rt.place):
                    return refused
                limit = PREPARE_WITHIN + needs.time_limit(cluster, group, rt.place)
                opened = await self._open(volumes_of(cluster, group), limit)
                if opened.problem:
                    return cannot(opened.problem, opened.cure)
                deadline.reschedule(asyncio.get_running_loop().time() + limit)
                return await run.perform(
                    cluster,
                    group,
                    rt.place,
                    views=opened.views,
                    command=command,
                    identify=self.identify,
                    hidden=[rt.secrets, rt.home.state, rt.config_file],
                    progress=self.step,
                    look=self._views,
                    production=self._await_production,
                )
        except TimeoutError:
            if not deadline.expired():
                raise
            self.interrupt(f"it reached its time limit after {monotonic() - self.began:.0f} s")
            return interrupted(self._interruption)

    async def _open(self, volumes: list[str], limit: float) -> ViewsReply:
        if not volumes:
            return ViewsReply()
        request = OpenViews(
            id=self.pending.id,
            volumes=volumes,
            writable=True,
            linger=min(limit, LONGEST_LINGER),
            operator="",
        )
        self.has_views = True
        # Not cancelled with the rehearsal: its closing must not overtake it.
        self._opening = asyncio.create_task(self._ask(request, REPLY_WITHIN), name="open views")
        return await asyncio.shield(self._opening)

    async def _views(self) -> list[View]:
        return (await self._ask(ViewsRequest(id=self.pending.id), REPLY_WITHIN)).views

    async def _ask(self, request: ViewRequest, timeout: float) -> ViewsReply:
        node = self._rt.place
        subject = subjects.command(node, "storage_replication")
        try:
            return await self._rt.bus.request(subject, request, ViewsReply, timeout=timeout)
        except BusError:
            cure = f"see `systemctl status holdfast@storage_replication` on {node}"
            return ViewsReply(problem=f"the storage service of {node} does not answer", cure=cure)

    async def close_views(self) -> bool:
        """Whether none is open any more. A promoted copy must not go on paying for its view."""
        if not self.has_views:
            return True
        await self._views_may_close.wait()
        if self._opening is not None:
            await self._opening
        await self._rt.bus.ready.wait()
        reply = await self._ask(CloseViews(id=self.pending.id, operator=""), CLOSE_WITHIN)
        return not reply.problem

    async def remove(self) -> bool:
        """One attempt to remove the sandbox; whether it is gone. Else `leftover` says why."""
        try:
            async with asyncio.timeout(REMOVE_WITHIN):
                await (await self.sandbox()).remove()
        except Exception as error:
            self.leftover = head(str(error) or f"not done within {REMOVE_WITHIN:.0f} s", 1000)
            _log.error("rehearsal %s is not removed yet: %r", self.pending.id, error)
            return False
        finally:
            self._views_may_close.set()
        self.leftover = ""
        return True

    def step(self, name: str) -> None:
        """Note that a step begins."""
        if len(self._steps) < MOST_STEPS:
            self._steps.append((head(name, 100), monotonic() - self.began))
            self._news.set()

    def timed_steps(self) -> list[Step]:
        """The steps so far; the last one ends now."""
        ends = [began for _, began in self._steps[1:]] + [monotonic() - self.began]
        return [
            Step(name=name, began=round(began, 3), took=round(ended - began, 3))
            for (name, began), ended in zip(self._steps, ends, strict=False)
        ]

    def publish(self) -> None:
        """Let those who follow have the result."""
        self._over.set()
        self._news.set()

    async def progress(self, seen: int) -> Progress:
        """The steps after the first `seen`, once there is one, or the result, or a second later."""
        if len(self._steps) <= seen and not self._over.is_set():
            self._news.clear()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(FOLLOW_WITHIN):
                    await self._news.wait()
        return Progress(
            rehearsal=self.pending.id,
            incident=self.pending.incident,
            steps=[name for name, _ in self._steps[seen:]],
            result=self.result if self._over.is_set() else None,
            leftover=self.leftover,
        )
