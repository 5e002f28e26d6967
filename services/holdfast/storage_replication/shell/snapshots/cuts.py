"""What snapshots and exports share: the views of a group's volumes, and the events about them."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from datetime import datetime

from holdfast.clock import monotonic
from holdfast.config.model import ClusterFile
from holdfast.config.volume_check import replicated, volumes_of
from holdfast.errors import HoldfastError
from holdfast.events import Draft, EventData
from holdfast.events.fields import group_entity
from holdfast.ids import uuid7
from holdfast.local.volume_image.image import Manifest, VolumeInfo
from holdfast.service import Runtime
from holdfast.storage_replication.shell.snapshots.owners import Owners
from holdfast.wire.images import FlushReply, SnapshotsReply, combine_flushes
from holdfast.wire.views import CloseViews, OpenViews, View, ViewRequest, ViewsReply, ViewsRequest
from holdfast.wire.volumes import VolumePulse

AskViews = Callable[[ViewRequest], Awaitable[ViewsReply]]
Pulses = Callable[[], list[VolumePulse]]
RETRY_FOR, RETRY_EVERY = 20.0, 1.0
"""Seconds, for a refusal that may pass."""
_log = logging.getLogger("holdfast.storage")


class NotDone(HoldfastError):
    """A snapshot or an export is refused."""

    def __init__(self, problem: str, cure: str) -> None:
        super().__init__(problem, place="storage_replication", cure=cure)


def unfit(cluster: ClusterFile, group: str, pulses: list[VolumePulse]) -> str:
    """Why a node with these copies gives no image of the group; empty: it may. Pure."""
    if not (volumes := volumes_of(cluster, group)):
        return f"group {group} has no volume"
    copies = {pulse.volume: pulse for pulse in pulses}
    for volume in volumes:
        if volume not in replicated(cluster):
            return f'volume {volume} is not of `driver = "replicated"`'
        if volume not in copies:
            return f"it has no copy of volume {volume}"
        if copies[volume].problem:
            return f"volume {volume}: {copies[volume].problem}"
        if copies[volume].standing != "in_sync":
            return f"its copy of volume {volume} is not in sync"
    return ""


def suspect(cluster: ClusterFile, group: str, pulses: list[VolumePulse]) -> str:
    """Why an image of a node with these copies may be damaged; empty: nothing is known. Pure."""
    volumes = volumes_of(cluster, group)
    for one in pulses:
        if one.differs and one.volume in volumes:
            return f"a verify found its copy of {one.volume} to differ, so it may be damaged"
    return ""


def fitness(cluster: ClusterFile, group: str, pulses: list[VolumePulse]) -> SnapshotsReply:
    """How a node with these copies suits for an image of the group. Pure."""
    volumes = volumes_of(cluster, group)
    return SnapshotsReply(
        group=group,
        unfit=unfit(cluster, group, pulses),
        primary=any(one.role == "primary" and one.volume in volumes for one in pulses),
        suspect=suspect(cluster, group, pulses),
    )


class Cuts:
    """Each cut has an id; that of a snapshot is its incident."""

    def __init__(self, rt: Runtime, views: AskViews, pulses: Pulses, owners: Owners) -> None:
        self._rt, self._views, self.pulses, self.owners = rt, views, pulses, owners

    async def open(self, cut: str, group: str) -> tuple[Manifest, list[View]]:
        """Have the owner flush the group, and cut its volumes. Raises NotDone.

        An in-sync copy has every write that was acknowledged (V1), and so all that was flushed.
        """
        cluster = self._rt.cluster
        if problem := unfit(cluster, group, self.pulses()):
            raise NotDone(problem, "see `holdfast volume status`")
        volumes = volumes_of(cluster, group)
        request = OpenViews(id=cut, volumes=volumes, operator="")
        owners = self.owners.of(volumes)
        flush = await self._flush(owners, group, volumes)
        deadline = monotonic() + RETRY_FOR
        reply = await self._views(request)
        while reply.transient and monotonic() < deadline:
            await asyncio.sleep(RETRY_EVERY)
            if (latest := self.owners.of(volumes)) != owners:  # the record was late, or it moved
                owners, flush = latest, await self._flush(latest, group, volumes)
            reply = await self._views(request)
        if reply.problem:
            raise NotDone(reply.problem, reply.cure)
        manifest = Manifest(
            cluster=cluster.cluster.name,
            group=group,
            node=self._rt.place,
            cut_at=datetime.fromisoformat(reply.views[0].cut_at),
            volumes=[
                VolumeInfo(name=one.volume, uuid=one.uuid, size=one.size, epoch=one.epoch)
                for one in reply.views
            ],
            flushed=flush.flushed,
            flush_problem=flush.problem,
        )
        return manifest, reply.views

    async def _flush(self, nodes: set[str], group: str, volumes: list[str]) -> FlushReply:
        flushes = (self.owners.flush(node, group, volumes) for node in sorted(nodes))
        return combine_flushes(await asyncio.gather(*flushes))

    async def close(self, cut: str) -> str:
        """End the views. Returns why one of them broke, if it did."""
        views = (await self._views(ViewsRequest(id=cut))).views
        await self._views(CloseViews(id=cut, operator=""))
        return next((f"volume {one.volume}: {one.broken}" for one in views if one.broken), "")

    def record(self, group: str, data: EventData, cause: str | None = None) -> str:
        """Returns the event's id. A full spool does not stop the service."""
        draft = Draft(
            id=uuid7(), data=data, entity=group_entity(group), incident=cause, cause=cause
        )
        try:
            self._rt.outbox.emit(draft)
        except HoldfastError as error:
            _log.critical("an event of %s cannot be recorded: %s", draft.entity, error)
        return draft.id
