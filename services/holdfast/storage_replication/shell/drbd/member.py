"""This node's copy of a DRBD volume: the known state, and each change of the record."""

import asyncio
from functools import partial

from holdfast import clock
from holdfast.config.volumes import DrbdVolume
from holdfast.events import Draft
from holdfast.ids import uuid7
from holdfast.storage_replication.core import drbd_rules, membership
from holdfast.storage_replication.core.drbd_status import Status
from holdfast.storage_replication.shell.drbd.resource import Resource
from holdfast.storage_replication.shell.epoch_store import EpochStore, StoredEpoch
from holdfast.storage_replication.shell.record_store import RecordStore, Transition
from holdfast.storage_replication.shell.reports import Cause, Reports, created, set_changed
from holdfast.volumes import VolumeRecord

WITHIN = 10.0
"""Seconds for a change of the record: more than JetStream takes to elect a leader."""


class Member:
    """Its methods raise HoldfastError."""

    def __init__(
        self,
        volume: str,
        config: DrbdVolume,
        resource: Resource,
        *,
        node: str,
        boot: str,
        record_store: RecordStore,
        epoch_store: EpochStore,
        reports: Reports,
    ) -> None:
        self.volume, self.config, self.resource = volume, config, resource
        self.node, self.peer, self.boot = node, drbd_rules.peer_of(config, node), boot
        self.record_store, self.epoch_store, self.reports = record_store, epoch_store, reports
        self.status = Status()
        self.split = False
        self.lock = asyncio.Lock()
        """Orders, requests and upkeep come one at a time. The `fence-peer` handler does not wait
        for it, because a promotion waits for the handler."""
        self.recording = asyncio.Lock()
        """Held from a look at DRBD until the record says what was seen. A peer that is lost
        meanwhile is taken out afterwards, and writes are frozen until then."""

    @property
    def record(self) -> VolumeRecord | None:
        """The latest that was seen."""
        return self.record_store.record(self.volume)

    @property
    def remembered(self) -> StoredEpoch:
        """What this node knows by itself."""
        return self.epoch_store.of(self.volume)

    @property
    def active(self) -> bool:
        """Whether it was activated in this boot, and not released."""
        return self.remembered.active and self.remembered.mark.boot == self.boot

    @property
    def deposed(self) -> bool:
        """Whether DRBD is Primary here, and the peer was promoted since."""
        return self.status.primary and self.record is not None and self.record.primary == self.peer

    async def refresh(self) -> Status:
        """Ask the kernel."""
        self.status = await self.resource.status()
        return self.status

    async def change(
        self, transition: Transition, cause: Cause | None, *, promotes: bool = False
    ) -> VolumeRecord:
        """Change the record, and tell who was taken in or out by that, and who was promoted."""

        def owes(before: VolumeRecord, after: VolumeRecord) -> list[Draft]:
            events = []
            for name in self.config.members:
                if before.counts(name) != after.counts(name):
                    change = "taken_in" if after.counts(name) else "taken_out"
                    why = cause or self.reports.lacks_writes(self.volume, after.epoch, name)
                    events += set_changed(after, self.node, change, name, why)
            if promotes:
                events += set_changed(after, self.node, "promoted", self.node, cause)
            return events

        return await self.record_store.change(self.volume, transition, within=WITHIN, owes=owes)

    async def reconcile(self) -> None:
        """Refresh the status, and make the record say which copies have every write."""
        async with self.recording:
            status, now = await self.refresh(), clock.wall_time()
            seen = partial(
                drbd_rules.reconciled, config=self.config, node=self.node, status=status, at=now
            )
            if self.record is not None and seen(self.record) != self.record:
                await self.change(seen, None)

    async def go_alone(self) -> None:
        """On return the record allows this node to write without its peer."""
        mark = self.remembered.mark
        epoch = mark.epoch if mark.boot == self.boot else 0
        alone = partial(drbd_rules.go_alone, config=self.config, node=self.node, epoch=epoch)
        async with self.recording:
            await self.change(partial(alone, at=clock.wall_time()), None)

    async def found(self, cause: Cause | None) -> None:
        """Make the first record: this copy has the content."""
        members = list(self.config.members)
        record = membership.create(self.volume, uuid7(), self.status.size, members, self.node)
        await self.record_store.create(
            record, within=WITHIN, owes=lambda _, first: created(first, self.node, cause)
        )
