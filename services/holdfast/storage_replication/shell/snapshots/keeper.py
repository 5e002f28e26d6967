"""Answers the requests for snapshots, and makes one at a time."""

import asyncio
import contextlib
import logging
import shutil
from dataclasses import dataclass
from pathlib import Path

from holdfast.config.volume_check import group_meant, volumes_of
from holdfast.events import images as events
from holdfast.local.volume_image.image import BadImage
from holdfast.local.volume_image.source import Source, ViewUnreadable
from holdfast.service import Runtime
from holdfast.storage_replication.shell.snapshots import store
from holdfast.storage_replication.shell.snapshots.cuts import (
    AskViews,
    Cuts,
    NotDone,
    Pulses,
    fitness,
)
from holdfast.storage_replication.shell.snapshots.exports import Exports
from holdfast.storage_replication.shell.snapshots.owners import Owners, Records
from holdfast.structs import replace
from holdfast.wire.changes import request_event
from holdfast.wire.images import (
    MOST_SNAPSHOTS,
    CreateSnapshot,
    DeleteSnapshot,
    ImageAnswer,
    ImageRequest,
    Snapshot,
    SnapshotsReply,
    SnapshotsRequest,
    identity_of,
)

WAIT_FOR_DISK = 10.0
"""Seconds for which an answer waits until files are removed. The removal then goes on."""
_log = logging.getLogger("holdfast.storage")


@dataclass
class _Job:
    snapshot: Snapshot
    source: Source
    task: asyncio.Task[None]
    cancelled: bool = False


class Keeper:
    """Of one node."""

    def __init__(self, rt: Runtime, views: AskViews, pulses: Pulses, records: Records) -> None:
        self._rt, self._cuts = rt, Cuts(rt, views, pulses, Owners(rt, records))
        self._changing = asyncio.Lock()
        self._job: _Job | None = None
        self._failed: Snapshot | None = None

    async def run(self) -> None:
        """Remove what an earlier run of the service left, and serve exports."""
        await asyncio.gather(self._sweep(), Exports(self._rt, self._cuts).serve())

    async def _sweep(self) -> None:
        rt, reason = self._rt, "the storage service or its node was restarted"
        async with self._changing:
            if self._job is not None:
                return
            try:
                interrupted = await asyncio.to_thread(store.sweep, rt.cluster, rt.place, rt.state)
            except OSError as error:
                _log.error("an unfinished snapshot cannot be removed: %s", error)
                return
            for group, name, incident in interrupted:
                self._fail(Snapshot(node=rt.place, group=group, name=name), reason, incident)

    async def asked(self, request: ImageRequest) -> SnapshotsReply | ImageAnswer:
        """A refusal is an answer."""
        if isinstance(request, SnapshotsRequest):
            return await self._list(request.name, request.snapshot)
        incident = self._cuts.record(request.group, request_event(request))
        try:
            if self._changing.locked():
                raise NotDone("it is busy with another snapshot", "try again")
            async with self._changing:
                if isinstance(request, CreateSnapshot):
                    await self._create(request, incident)
                else:
                    await self._delete(request, incident)
        except NotDone as error:
            return ImageAnswer(problem=error.problem, cure=error.cure)
        except OSError as error:
            return ImageAnswer(problem=str(error), cure="check that disk")
        return ImageAnswer()

    async def _list(self, name: str, wanted: str) -> SnapshotsReply:
        rt, job = self._rt, self._job  # read first: a job that ends meanwhile must be listed
        group = group_meant(rt.cluster, name)
        found = await asyncio.to_thread(store.kept, rt.cluster, rt.place, rt.state)
        manifest = None
        if one := next((one for one in found if _key(one) == (group or name, wanted)), None):
            with contextlib.suppress(BadImage):
                manifest = await asyncio.to_thread(store.manifest_in, Path(one.folder))
        if job is not None:
            making = replace(job.snapshot, stored=job.source.done, to_read=job.source.total)
            found = [making, *(one for one in found if _key(one) != _key(making))]
        found = [one for one in found if not name or one.group == (group or name)]
        return replace(
            fitness(rt.cluster, group, self._cuts.pulses()),
            snapshots=found[:MOST_SNAPSHOTS],
            failed=self._failed,
            manifest=manifest,
            state_folder=str(rt.state.absolute()),
            identity=identity_of(str(rt.state)),
        )

    async def _create(self, request: CreateSnapshot, incident: str) -> None:
        rt = self._rt
        if self._job is not None:
            group, name = _key(self._job.snapshot)
            raise NotDone(f"it is making snapshot {name} of {group}", "wait for that, or delete it")
        found = await asyncio.to_thread(store.kept, rt.cluster, rt.place, rt.state)
        if _key(request) in map(_key, found):
            raise NotDone("a snapshot of that name exists", "choose another, or delete it")
        if len(found) >= MOST_SNAPSHOTS:
            raise NotDone(f"it keeps {MOST_SNAPSHOTS} snapshots already", "delete one")
        cluster = rt.cluster  # a later one may lack the volume
        manifest, views = await self._cuts.open(incident, request.group)
        home = store.home(cluster, rt.place, views[0].volume)
        snapshot = Snapshot(
            node=rt.place,
            group=request.group,
            name=request.name,
            cut_at=manifest.cut_at.isoformat(),
            size=sum(one.size for one in views),
            folder=str(home / f"{request.group}.{request.name}"),
            flushed=manifest.flushed,
            flush_problem=manifest.flush_problem,
        )
        source = Source(manifest, {one.volume: (one.socket, one.export) for one in views})
        self._job = _Job(snapshot, source, rt.spawn(self._copy(incident), "snapshot"))
        self._failed = None

    async def _copy(self, incident: str) -> None:
        rt, job, problem = self._rt, self._job, ""
        assert job is not None
        made, folder = job.snapshot, Path(job.snapshot.folder)
        try:
            stored = await asyncio.to_thread(
                store.write, folder, incident, job.source, rt.cluster, rt.place
            )
        except ViewUnreadable as error:
            problem = str(error)
        except OSError as error:
            problem = f"{folder.parent}: {error.strerror}"
        finally:
            job.source.close()
        broken = await self._cuts.close(incident)
        self._job = None
        if not problem:
            created = events.SnapshotCreated(
                group=made.group,
                node=rt.place,
                name=made.name,
                cut_at=made.cut_at,
                stored=stored,
                flush_problem=made.flush_problem,
            )
            self._cuts.record(made.group, created, incident)
        elif job.cancelled:
            self._failed = replace(made, problem="it was deleted meanwhile")
        else:
            self._fail(made, broken or problem, incident)

    def _fail(self, snapshot: Snapshot, reason: str, incident: str) -> None:
        self._failed = replace(snapshot, problem=reason)
        failed = events.SnapshotFailed(
            group=snapshot.group, node=snapshot.node, name=snapshot.name, reason=reason
        )
        self._cuts.record(snapshot.group, failed, incident)

    async def _delete(self, request: DeleteSnapshot, incident: str) -> None:
        rt, job = self._rt, self._job
        volumes = volumes_of(rt.cluster, request.group)
        for pulse in self._cuts.pulses():
            command = pulse.restore.command if pulse.restore and pulse.volume in volumes else ""
            if command.endswith(f" --snapshot {request.name}"):
                raise NotDone("an unfinished restore needs it", f"finish that first: {command}")
        cancels = job is not None and _key(job.snapshot) == _key(request)
        if job is not None and cancels:
            job.cancelled = True
            job.source.close()
            if not (await asyncio.wait([job.task], timeout=WAIT_FOR_DISK))[0]:
                raise NotDone("it is cancelled, but its disk is slow", "see the list again later")
        folder = await asyncio.to_thread(store.find, rt.cluster, rt.place, rt.state, *_key(request))
        if folder is not None:
            retired = await asyncio.to_thread(store.retire, folder, incident)
            removal = asyncio.to_thread(shutil.rmtree, retired, ignore_errors=True)
            await asyncio.wait([rt.spawn(removal, "deletion")], timeout=WAIT_FOR_DISK)
        elif not cancels:
            raise NotDone("there is no such snapshot", "see `holdfast volume snapshot list`")
        deleted = events.SnapshotDeleted(group=request.group, node=rt.place, name=request.name)
        self._cuts.record(request.group, deleted, incident)


def _key(named: Snapshot | CreateSnapshot | DeleteSnapshot) -> tuple[str, str]:
    return named.group, named.name
