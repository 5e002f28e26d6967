"""This node's rehearsals: one at a time, stored before they begin, and ended by any real work."""

import asyncio
from collections import deque
from collections.abc import Mapping, Sequence

from holdfast.clock import monotonic
from holdfast.events import Draft, EventData
from holdfast.events.fields import group_entity
from holdfast.events.rehearsals import RehearsalFinished, RehearsalStarted
from holdfast.ids import uuid7
from holdfast.recovery.behaviour import is_service
from holdfast.recovery.core import rehearsals as rules
from holdfast.recovery.core.rehearsals import History
from holdfast.recovery.shell.emitter import Emitter
from holdfast.recovery.shell.groups.actor import Actor
from holdfast.recovery.shell.lifecycle import Booting, Leaving
from holdfast.recovery.shell.rehearsals.job import CLOSE_WITHIN, Job
from holdfast.recovery.shell.rehearsals.record import Pending, Record
from holdfast.service import Runtime
from holdfast.structs import replace
from holdfast.timing import backoff
from holdfast.wire import Acknowledged, Order, Refused, SignalSummary
from holdfast.wire.behaviour import Production
from holdfast.wire.changes import request_event
from holdfast.wire.rehearsals import (
    FollowRequest,
    Progress,
    RehearsalTurn,
    RehearseRequest,
    Result,
)
from holdfast.wire.surveys import Endpoint

END_WITHIN = 3.0
"""Seconds for which a stop of recovery waits for the removal. Its successor does the rest."""
CLOSE_TRIES = 5
"""After so many the views are left to end by themselves, as they do without a client."""
REMEMBERED = 4
"""Rehearsals whose result can still be asked for."""


class Rehearsals:
    """Takes requests and turns, and tells each group's readiness how its rehearsals stand."""

    def __init__(
        self,
        rt: Runtime,
        actors: Mapping[str, Actor],
        emitter: Emitter,
        booting: Booting,
        leaving: Leaving,
    ) -> None:
        self._rt, self._actors, self._emitter = rt, actors, emitter
        self._booting, self._leaving = booting, leaving
        self._record = Record(rt.state)
        self._histories = self._record.content.groups
        self._started = monotonic()
        self._job: Job | None = None
        """Until all of it is removed."""
        self._task: asyncio.Task[None] | None = None
        self._recent: deque[Job] = deque(maxlen=REMEMBERED)

    def resume(self) -> None:
        """End and remove what a killed recovery, or a power cut, has left."""
        if (pending := self._record.content.pending) is not None:
            job = self._take(pending)
            reason = f"recovery on {self._rt.place} was restarted"
            job.interrupt(reason)
            job.has_views = bool(self._rt.cluster.volumes)
            job.result = rules.interrupted(reason)
            self._task = self._rt.spawn(self._conclude(job, job.result), "rehearsal")
        self.changed()

    async def end(self) -> None:
        """Recovery stops."""
        if self._job is not None and self._task is not None:
            self._job.interrupt(f"recovery on {self._rt.place} was stopped")
            await asyncio.wait({self._task}, timeout=END_WITHIN)

    async def make_way(self, order: Order) -> None:
        """End the rehearsal if the order calls for that. Returns within GIVE_WAY_WITHIN."""
        job = self._job
        if job and (
            why := rules.preempted_by(order, job.pending.group, self._rt.boot, monotonic())
        ):
            job.interrupt(why)
            await job.give_way()

    def heard(self, signals: list[SignalSummary]) -> None:
        """A pulse of this node names these as not ok."""
        if self._job and (why := rules.disturbs(signals, self._job.began)):
            self._job.interrupt(why)

    def changed(self) -> None:
        """A group, the cluster file or a rehearsal has changed."""
        running = self._job if self._job and self._job.result is None else None
        if running and (why := rules.preempted(self._node(), running.pending.group)):
            running.interrupt(why)
        for name in self._histories.keys() - self._actors.keys():
            self._keep(name, None)  # a new group of that name must not inherit a pass
        for name, actor in list(self._actors.items()):
            history = self._histories.get(name)
            if history and actor.state.phase == "active":
                self._keep(name, history := rules.really_ran(history))
            runs = running is not None and running.pending.group == name
            standing = rules.standing(history or History(), self._every(name), running=runs)
            if standing and running and runs and running.compares:
                standing = replace(standing, compares=True)
            actor.readiness.rehearsed(standing)

    async def serve(self, request: RehearseRequest | FollowRequest) -> Progress | Refused:
        """Reply to an operator's request that the gate has verified."""
        if isinstance(request, FollowRequest):
            return await self._follow(request)
        if self._rt.stopping.is_set():
            return Refused(reason=f"recovery on {self._rt.place} is stopping", transient=True)
        state = actor.state if (actor := self._actors.get(request.group)) else None
        if state and state.phase == "unknown" and (state.action or not state.boot):
            return Refused(reason=f"{self._rt.place} probes {request.group}", transient=True)
        if refused := self._refusal(request.group):
            return Progress(rehearsal="", incident="", result=refused)
        if busy := self._busy():
            return Refused(reason=busy, transient=True)
        asked = self._emit(request_event(request), request.group)
        return await self._begin(
            request.group, request.run, asked, request.identify or ()
        ).progress(0)

    def take_turn(self, turn: RehearsalTurn) -> Acknowledged:
        """Begin a rehearsal that this node's own cluster file makes due; `ok` if one has begun."""
        now, up_for = self._record.now(), monotonic() - self._started
        occupied = self._job is not None and not self._job.leftover
        if turn.boot != self._rt.boot or occupied or self._rt.stopping.is_set():
            return Acknowledged(ok=False)
        for name in turn.groups:
            history, every = self._histories.get(name, History()), self._every(name)
            if name not in self._actors or not rules.is_due(history, every, now, up_for):
                continue
            self._histories[name] = history = rules.tried(history, now)
            refused = self._refusal(name) or rules.cannot(self._busy(), "")
            if not refused.reason:
                self._begin(name, "", None)
                return Acknowledged(ok=True)
            self._keep(name, rules.finished(history, refused, every, now))  # it may become overdue
            self.changed()
        return Acknowledged(ok=False)

    def compare_with(self, production: Production) -> Acknowledged:
        """Give the running rehearsal what the leader has heard from the owner."""
        job = self._job
        if job and (job.pending.group, self._rt.boot) == (production.group, production.boot):
            job.compare_with(production.resources)
            self.changed()
        return Acknowledged(ok=True)

    async def _follow(self, request: FollowRequest) -> Progress | Refused:
        job = next((one for one in self._recent if one.pending.id == request.rehearsal), None)
        if job is None:
            return Refused(reason=f"recovery on {self._rt.place} no longer knows the rehearsal")
        if request.cancel and job.result is None:
            self._emit(request_event(request), job.pending.group)
            job.interrupt(f"{request.operator} cancelled it")
        return await job.progress(request.seen)

    def _node(self) -> rules.Node:
        place, groups = self._rt.place, self._rt.cluster.groups
        phases = {
            name: "starting" if actor.state.held_arrival() else actor.state.phase
            for name, actor in self._actors.items()
            if name in groups and place in groups[name].nodes
        }
        return rules.Node(
            name=place, phases=phases, booting=self._booting.reason, leaving=self._leaving.reason
        )

    def _every(self, group: str) -> float:
        config = self._rt.cluster.groups.get(group)
        return (config and config.rehearse_every) or 0.0

    def _refusal(self, group: str) -> Result | None:
        if self._job and self._job.leftover:
            reason = f"the last rehearsal on {self._rt.place} is not removed: {self._job.leftover}"
            return rules.bounded(rules.cannot(reason, "recovery keeps trying: see its log there"))
        return rules.refusal(self._node(), group)

    def _busy(self) -> str:
        if self._job is not None:
            return f"{self._rt.place} is rehearsing {self._job.pending.group}"
        return rules.must_wait(self._node()) or self._emitter.problem

    def _take(self, pending: Pending) -> Job:
        self._job = Job(self._rt, pending)
        self._recent.append(self._job)
        return self._job

    def _begin(
        self, group: str, command: str, asked: str | None, identify: Sequence[Endpoint] = ()
    ) -> Job:
        """`asked`: the event of an operator's request; None: the schedule begins it."""
        id = uuid7()
        job = self._take(Pending(id=id, group=group, incident=asked or id))
        resources = self._rt.cluster.groups[group].resources.values()
        job.identify, job.compares = identify, not identify and any(map(is_service, resources))
        started = RehearsalStarted(
            group=group, node=self._rt.place, trigger="operator" if asked else "schedule"
        )
        self._emit(started, group, id=id, incident=asked, cause=asked)
        self._task = self._rt.spawn(self._carry_out(job, command), "rehearsal")
        self.changed()
        return job

    async def _carry_out(self, job: Job, command: str) -> None:
        cluster = self._rt.cluster
        self._record.content.pending = job.pending
        if problem := await self._record.store():
            result = rules.cannot(problem, f"free space on {self._rt.place}")
        else:
            result = await job.perform(cluster, command)
        if result.outcome == "failed" and await self._leaving.explains_a_failure():
            result = rules.interrupted(self._leaving.reason)
        await self._conclude(job, result)

    async def _conclude(self, job: Job, result: Result) -> None:
        """Record the result, and remove everything."""
        closing = self._rt.spawn(self._close_views(job), "close views")
        job.result = result
        if not job.pending.finished:
            self._finished(job, result)
        job.step("clean up")
        _, removed = await asyncio.gather(self._record.store(), job.remove())
        tries = 0
        while not removed:
            job.publish()
            await asyncio.sleep(backoff(1.0, 300.0, tries))
            tries, removed = tries + 1, await job.remove()
        await asyncio.wait({closing}, timeout=CLOSE_WITHIN)
        if not closing.done():
            job.publish()
            await closing
        self._record.content.pending = None
        await self._record.store()
        self._job = None
        job.publish()

    async def _close_views(self, job: Job) -> None:
        for tries in range(CLOSE_TRIES):
            if await job.close_views():
                return
            await asyncio.sleep(backoff(1.0, 30.0, tries))

    def _finished(self, job: Job, result: Result) -> None:
        pending, steps = job.pending, job.timed_steps()
        data = RehearsalFinished(
            group=pending.group,
            node=self._rt.place,
            outcome=result.outcome,
            took=round(monotonic() - job.began, 3),
            answered_after=result.answered_after,
            step=result.step,
            reason=result.reason,
            cure=result.cure,
            untried=result.untried,
            steps=steps,
            run_exit_code=result.ran.exit_code if result.ran else None,
        )
        event = self._emit(data, pending.group, incident=pending.incident, cause=pending.id)
        now = self._record.now()
        self._histories[pending.group] = rules.finished(
            self._histories.get(pending.group, History()),
            result,
            self._every(pending.group),
            now,
            event=event,
            incident=pending.incident,
        )
        self._record.content.pending = replace(pending, finished=True)
        self.changed()

    def _keep(self, group: str, history: History | None) -> None:
        if history == self._histories[group]:
            return
        if history is None:
            del self._histories[group]
        else:
            self._histories[group] = history
        self._rt.spawn(self._store(), "store rehearsals")

    async def _store(self) -> None:
        await self._record.store()

    def _emit(
        self,
        data: EventData,
        group: str,
        *,
        id: str = "",
        incident: str | None = None,
        cause: str | None = None,
    ) -> str:
        draft = Draft(
            id=id or uuid7(), data=data, entity=group_entity(group), incident=incident, cause=cause
        )
        self._emitter.emit(draft)
        return draft.id
