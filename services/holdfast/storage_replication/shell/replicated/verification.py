"""Runs the verifies and repairs of one volume on its primary, and records their results."""

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

from holdfast import clock
from holdfast.config.model import ClusterFile
from holdfast.config.volume_check import mounting
from holdfast.errors import HoldfastError
from holdfast.storage_replication.control import DataPathEvent, Repair, Verify
from holdfast.storage_replication.core import differences
from holdfast.storage_replication.core.recoveries import Recoveries
from holdfast.storage_replication.core.transitions import ChangeRefused
from holdfast.storage_replication.engine.ports import (
    Differences,
    RangeRecovered,
    Repaired,
    VerifyCut,
)
from holdfast.storage_replication.shell import affected_files
from holdfast.storage_replication.shell.affected_files import Affected
from holdfast.storage_replication.shell.record_store import ChangeUnknown, Transition
from holdfast.storage_replication.shell.replicated import events
from holdfast.storage_replication.shell.replicated.agent import Agent
from holdfast.storage_replication.shell.replicated.client import Client
from holdfast.storage_replication.shell.replicated.requests import WITHIN, served
from holdfast.storage_replication.shell.reports import Cause
from holdfast.structs import replace
from holdfast.wire.volumes import RepairVolume, VerifyVolume

LOOK_EVERY = 10.0
"""Seconds between two looks at the schedule, and at the data path of a job."""
AGAIN_AFTER = 600.0
"""Seconds from the start of a scheduled verify to the next attempt, if it was cut off."""
RECORD_WITHIN = 120.0
_MAX_RESULTS = 64
_log = logging.getLogger("holdfast.storage")

Result = Differences | VerifyCut | Repaired


@dataclass
class _Job:
    """Compares members one after the other, and perhaps repairs what differs."""

    client: Client
    epoch: int
    members: list[str]
    cause: Cause | None
    repair: Repair | None = None
    """The order to give, so far without its ranges."""
    found: dict[str, Differences] = field(default_factory=dict)

    @property
    def left(self) -> list[str]:
        """The members that are still to be compared."""
        return [] if self.undoes else [name for name in self.members if name not in self.found]

    @property
    def undoes(self) -> bool:
        return self.repair is not None and self.repair.undo


class Verification:
    """`node_busy`: whether any volume of this node is being verified or repaired."""

    def __init__(
        self, agent: Agent, cluster: Callable[[], ClusterFile], node_busy: Callable[[], bool]
    ) -> None:
        self._agent, self._cluster, self._node_busy = agent, cluster, node_busy
        self._node = agent.copy.node
        self._results: asyncio.Queue[tuple[int, Result]] = asyncio.Queue(_MAX_RESULTS)
        self._job: _Job | None = None
        self._verified: _Job | None = None
        """The last verify that found differences. A repair takes its ranges."""
        self._not_before = 0.0
        self._recoveries = Recoveries()

    @property
    def busy(self) -> bool:
        """Also with a verify that an earlier run of this service began."""
        state = self._agent.supervisor.state
        members = state.members.values() if state else ()
        return self._job is not None or any(member.verify for member in members)

    async def run(self) -> None:
        """Until cancelled."""
        while True:
            try:
                async with asyncio.timeout(LOOK_EVERY):
                    epoch, result = await self._results.get()
            except TimeoutError:
                await self._look()
                continue
            if isinstance(result, Differences):
                await self._compared(epoch, result)
            elif isinstance(result, Repaired):
                await self._repaired(epoch, result)
            else:
                self._end(epoch, result)

    async def begin(self, request: VerifyVolume | RepairVolume, cause: Cause) -> str:
        """Carry out an operator's request, as far as its start. Raises HoldfastError."""
        state, client, record = served(self._agent)
        if self._job is not None and self._lost(self._job):
            self._abandon(self._job, "its data path has restarted")
        if self._job is not None:
            raise self._refused(
                "it is being compared or repaired already",
                "wait until that has ended: `holdfast volume status` shows how far it is",
            )
        job = _Job(client, state.epoch, state.streaming, cause)
        if isinstance(request, RepairVolume):
            named = request.source
            job.repair = Repair(id=0, source=request.source, undo=request.undo)
        else:
            named = request.member
            job.members = job.members if named == self._node else [named]
            job.repair = Repair(id=0, source=self._node, guarded=True) if request.repair else None
        if named not in ("", self._node, *state.members):
            raise self._refused(f"{named} is not a member", "see `holdfast volume status`")
        alone = not job.members and not job.undoes
        if alone or named not in ("", self._node, *state.streaming):
            who = "no other copy is" if named in ("", self._node) else f"{named} is not"
            raise self._refused(f"{who} in sync", "wait: `holdfast volume status --wait`")
        if job.repair is not None and differences.repairing(record) not in ("", self._node):
            raise self._refused(
                f"a repair on {differences.repairing(record)} was interrupted",
                "move the group there, where the copies' content is saved, and repeat the repair",
            )
        last = self._verified
        if isinstance(request, RepairVolume) and last is not None and not self._lost(last):
            job.found = dict(last.found) if last.members == job.members else {}
        await self._start(job)
        end = "volume_repaired" if job.repair else "volume_verified"
        return f"begun; `holdfast volume status` shows how far it is, `{end}` the result"

    async def _start(self, job: _Job) -> None:
        """Raises HoldfastError."""
        self._job = job
        try:
            await self._order(job)
        except HoldfastError:
            self._job = None
            raise

    async def _order(self, job: _Job) -> None:
        """The job's next step. Raises HoldfastError."""
        repair = job.repair
        if job.left:
            await job.client.order(lambda n: Verify(id=n, member=job.left[0]), within=WITHIN)
        elif repair is not None:
            ranges = [one for found in job.found.values() for one in found.ranges]
            if repair.source != self._node:
                ranges += [one for found in job.found.values() for one in found.unreadable]
            order = replace(repair, members=job.members, ranges=differences.merged(ranges))
            if order.ranges or order.undo:
                await self._change(
                    partial(differences.set_repairing, node=self._node, unfinished=True), WITHIN
                )
            await job.client.order(lambda n: replace(order, id=n), within=WITHIN)
        else:
            self._job = None

    def on_event(self, event: DataPathEvent) -> None:
        """The data path has reported something."""
        if isinstance(event.what, Result):
            with suppress(asyncio.QueueFull):
                self._results.put_nowait((event.epoch, event.what))
        elif isinstance(event.what, RangeRecovered):
            self._recoveries.add(event.what)
            self._report_recoveries(event.epoch)

    def _report_recoveries(self, epoch: int) -> None:
        if (due := self._recoveries.due(clock.monotonic())) is not None:
            data = events.recovered(self._agent.volume, self._node, epoch, *due)
            self._agent.reports.publish(self._agent.volume, data, None)

    async def _look(self) -> None:
        self._report_recoveries(self._agent.record.epoch if self._agent.record else 0)
        if self._job is not None and self._lost(self._job):
            self._abandon(self._job, "its data path has restarted, or has another role")
        state, client = self._agent.supervisor.state, self._agent.supervisor.client
        record, now = self._agent.record, clock.monotonic()
        if state is None or client is None or record is None or state.role != "primary":
            return
        every = differences.period(self._agent.copy.config.verify_every)
        resyncs = any(member.resync for member in state.members.values())
        free = not (resyncs or self._node_busy()) and now >= self._not_before
        if free and state.streaming and differences.due(record, every, clock.wall_time()):
            self._not_before = now + min(every, AGAIN_AFTER)
            try:
                await self._start(_Job(client, state.epoch, state.streaming, None))
            except HoldfastError as error:
                _log.warning("the verify of %s has not begun: %s", record.volume, error)

    async def _compared(self, epoch: int, result: Differences) -> None:
        job = self._job if self._job and self._job.left[:1] == [result.member] else None
        found = {**(job.found if job else {}), result.member: result}
        marks = differences.suspects(self._node, found)
        await self._record(partial(differences.note, compared=[self._node, *found], marks=marks))
        state = self._agent.supervisor.state
        if state is not None and found.keys() >= set(state.streaming):
            await self._record(lambda record: replace(record, verified_at=clock.wall_time()))
        ended = job is not None and job.left == [result.member]
        data = events.verified(
            self._agent.volume,
            self._node,
            epoch,
            result,
            await self._files(result),
            outvoted=sorted(marks) if ended and len(found) > 1 else [],
        )
        self._agent.reports.publish(self._agent.volume, data, job.cause if job else None)
        if job is None or job is not self._job:
            return
        job.found = found
        self._verified = job if ended and marks else None
        try:
            await self._order(job)
        except HoldfastError as error:
            self._abandon(job, error.problem)

    async def _repaired(self, epoch: int, result: Repaired) -> None:
        job = self._job
        if result.changed or not result.problem:
            self._verified = None
        await self._record(
            partial(differences.set_repairing, node=self._node, unfinished=result.unfinished)
        )
        if result.undo and result.changed:
            marks = {name: (result.ranges, self._other(name, result)) for name in result.changed}
            await self._record(partial(differences.mark, marks=marks))
        elif job is not None and job.found and not (result.problem or result.undo):
            unread = result.source == self._node and any(f.unreadable for f in job.found.values())
            if unread or not all(found.complete for found in job.found.values()):
                result = replace(result, problem="more differs than was repaired; repair again")
            else:
                equal = [self._node, *job.members]
                await self._record(partial(differences.note, compared=equal, marks={}))
        self._end(epoch, result)

    def _other(self, name: str, undone: Repaired) -> str:
        """A copy from which this one differs again."""
        record = self._agent.record
        others = [other for other in (record.members if record else ()) if other != name]
        return min(others, key=lambda o: (o != undone.source, o in undone.changed), default="")

    def _lost(self, job: _Job) -> bool:
        """Whether the data path's results for the job can no longer arrive."""
        supervisor = self._agent.supervisor
        role = (supervisor.state.role, supervisor.state.epoch) if supervisor.state else None
        return supervisor.client is not job.client or role != ("primary", job.epoch)

    def _abandon(self, job: _Job, reason: str) -> None:
        if job.left:
            self._end(job.epoch, VerifyCut(job.left[0], reason))
        else:
            member = min(job.members, default=self._node)
            self._end(job.epoch, Repaired(member, 0, f"{reason}; repeat it", undo=job.undoes))

    def _end(self, epoch: int, result: VerifyCut | Repaired) -> None:
        job, self._job = self._job, None
        data = events.ended(self._agent.volume, self._node, epoch, result)
        self._agent.reports.publish(self._agent.volume, data, job.cause if job else None)

    async def _change(self, transition: Transition, within: float) -> None:
        """Raises ChangeRefused, ChangeUnknown."""
        agent = self._agent
        if agent.record is not None and transition(agent.record) != agent.record:
            await agent.record_store.change(agent.volume, transition, within=within)

    async def _record(self, transition: Transition) -> None:
        try:
            await self._change(transition, RECORD_WITHIN)
        except (ChangeRefused, ChangeUnknown) as error:
            _log.error("a result for %s is not recorded: %s", self._agent.volume, error)

    async def _files(self, result: Differences) -> Affected:
        ranges = differences.merged([*result.ranges, *result.unreadable])
        if not ranges:
            return Affected()
        resource = mounting(self._cluster(), self._agent.volume)
        if resource is None:
            return Affected(note="files cannot be named: Holdfast does not mount this volume")
        return await affected_files.find(resource.on_node(self._node).mountpoint, ranges)

    def _refused(self, problem: str, cure: str) -> ChangeRefused:
        return ChangeRefused(problem, place=f"volume {self._agent.volume}", cure=cure)
