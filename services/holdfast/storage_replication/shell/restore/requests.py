"""Answers operators' requests for restores, and keeps the last job of each group."""

import asyncio
from collections.abc import Callable, Coroutine, Mapping
from pathlib import Path
from typing import Any

from holdfast.errors import HoldfastError
from holdfast.local.stopping import end
from holdfast.service import Runtime
from holdfast.storage_replication.shell.replicated.agent import Agent
from holdfast.storage_replication.shell.reports import Cause
from holdfast.storage_replication.shell.restore.job import Job
from holdfast.storage_replication.shell.snapshots import store
from holdfast.structs import replace
from holdfast.wire.changes import request_event
from holdfast.wire.restores import RestoreQuestion, RestoreReply, RestoreRequest, RestoreVolumes
from holdfast.wire.volumes import Comparing, VolumePulse

Spawn = Callable[[Coroutine[Any, Any, None], str], asyncio.Task[None]]


class Restores:
    """Of one node. A group has one restore and one check at most; a later one ends the earlier."""

    def __init__(self, rt: Runtime, agents: Mapping[str, Agent], spawn: Spawn) -> None:
        self._rt, self._agents, self._spawn = rt, agents, spawn
        self._jobs: dict[tuple[str, bool], tuple[Job, asyncio.Task[None]]] = {}
        self._beginning = asyncio.Lock()

    async def asked(self, request: RestoreRequest) -> RestoreReply:
        """A refusal is a reply, not an exception."""
        try:
            if isinstance(request, RestoreQuestion):
                return self._answer(request)
            async with self._beginning:
                return await self._begin(request)
        except HoldfastError as error:
            problem = f"{error.place}: {error.problem}"
            return RestoreReply(state="failed", problem=problem, cure=error.cure)

    def with_progress(self, pulse: VolumePulse) -> VolumePulse:
        """The pulse of a volume, with the progress of its restore if that runs here."""
        for job, task in self._jobs.values():
            writes = any(one.volume == pulse.volume for one in job.request.volumes)
            if pulse.restore and writes and not (job.request.check or task.done()):
                reply = job.reply()
                progress = Comparing(done=reply.done, total=reply.total)
                return replace(pulse, restore=replace(pulse.restore, progress=progress))
        return pulse

    def _answer(self, question: RestoreQuestion) -> RestoreReply:
        replies = (job.reply() for job, _ in self._jobs.values() if job.request.id == question.id)
        return next(replies, RestoreReply(state="unknown"))

    async def _begin(self, request: RestoreVolumes) -> RestoreReply:
        place, names = self._rt.place, [one.volume for one in request.volumes]
        if missing := [name for name in names if name not in self._agents]:
            cure = "name another node with --on"
            raise HoldfastError(f"it has no copy of volume {missing[0]}", place=place, cure=cure)
        agents = [self._agents[name] for name in names]
        event = agents[0].reports.publish(names[0], request_event(request), None)
        snapshot = await self._find(request.group, request.snapshot) if request.snapshot else None
        key = (request.group, request.check)
        if key in self._jobs:
            await end(self._jobs[key][1])
        job = Job(request, agents, snapshot, Cause(event, event))
        self._jobs[key] = (job, self._spawn(job.run(), f"restore of {request.group}"))
        return job.reply()

    async def _find(self, group: str, name: str) -> Path:
        rt = self._rt
        folder = await asyncio.to_thread(store.find, rt.cluster, rt.place, rt.state, group, name)
        if folder is None:
            cure = "see `holdfast volume snapshot list`"
            raise HoldfastError(f"it has no snapshot {name} of {group}", place=rt.place, cure=cure)
        return folder
