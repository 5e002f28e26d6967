"""The storage service during a rescue: the usual agents, with records that only this host keeps."""

import asyncio
import contextlib
from collections.abc import Callable, Sequence

from holdfast import clock
from holdfast.config.volume_check import replicated, volumes_of
from holdfast.config.volumes import DrbdVolume, ReplicatedVolume, SharedVolume
from holdfast.errors import HoldfastError
from holdfast.events import Draft
from holdfast.ids import uuid7
from holdfast.local.stopping import unless_stopping
from holdfast.rescue import copies, orders
from holdfast.rescue.runtime import Standalone, log_event
from holdfast.storage_replication.control import FallBack
from holdfast.storage_replication.core import membership, transitions
from holdfast.storage_replication.service import OrdersInProgress
from holdfast.storage_replication.shell.drbd.agent import DrbdAgent
from holdfast.storage_replication.shell.drbd.member import Member
from holdfast.storage_replication.shell.drbd.resource import Resource
from holdfast.storage_replication.shell.drivers import driver_for
from holdfast.storage_replication.shell.epoch_store import EpochStore
from holdfast.storage_replication.shell.record_store import RecordStore
from holdfast.storage_replication.shell.replicated import last_known
from holdfast.storage_replication.shell.replicated.agent import Agent
from holdfast.storage_replication.shell.replicated.local_copy import local_copy_of
from holdfast.storage_replication.shell.replicated.requests import FALL_BACK_WITHIN
from holdfast.storage_replication.shell.reports import Reports
from holdfast.storage_replication.shell.shared_records import SharedRecords
from holdfast.storage_replication.shell.shared_volume import SharedVolumeAgent
from holdfast.structs import replace
from holdfast.volumes import MemberRecord, VolumeRecord, VolumeStore
from holdfast.wire import Acknowledged, VolumeOrder
from holdfast.wire.volumes import NodeLease

WITHIN, POLL = 10.0, 0.1
LEASE = 10 * 365 * 86_400.0
"""Seconds. A data path goes on while this service is away."""


class LocalStore(VolumeStore):
    """No other node writes these records, and each start makes them anew from the copies."""

    def __init__(self) -> None:
        """Without a bus."""

    async def compare_and_set(
        self, record: VolumeRecord, revision: int, *, timeout: float, owes: Sequence[Draft] = ()
    ) -> int:
        """Always succeeds."""
        return revision + 1

    async def watch(
        self, handler: Callable[[VolumeRecord, int], None], loaded: Callable[[], None]
    ) -> None:
        """There is nothing to load."""
        loaded()


async def main(rt: Standalone) -> None:
    """Until the service is stopped. Active volumes stay active (I10)."""
    await unless_stopping(rt.stopping, RescuedVolumes(rt).run(), "volumes")


class RescuedVolumes:
    """The volumes of the rescued groups, and those that are still to be released."""

    def __init__(self, rt: Standalone) -> None:
        self._rt, self._epochs = rt, EpochStore(rt.state)
        self._reports = Reports(rt.place, log_event, lambda: None)
        self._records = RecordStore(LocalStore(), lambda _: None, self._reports.tell)
        self._shared = SharedRecords(self._records)
        self._agents: dict[str, Agent | DrbdAgent | SharedVolumeAgent] = {}
        self._rescues = {
            volume: one for one in rt.mark.rescues for volume in volumes_of(rt.cluster, one.group)
        }

    async def run(self) -> None:
        """Until cancelled."""
        await self._records.run()
        for name, config in self._rt.cluster.volumes.items():
            known = self._epochs.of(name)
            if name in self._rescues or (known.active and known.mark.boot == self._rt.boot):
                if isinstance(config, ReplicatedVolume):
                    await self._add_replicated(name, config)
                elif isinstance(config, DrbdVolume):
                    await self._add_drbd(name, config)
                else:
                    await self._add_shared(name, config)
        await asyncio.gather(
            *(one.run() for one in self._agents.values() if isinstance(one, Agent | DrbdAgent)),
            *(self._count_writes(one) for one in self._agents.values() if isinstance(one, Agent)),
            self._shared.run(),
            self._renew_lease(),
            orders.serve(self._rt.state.parent, OrdersInProgress(self._obey).answer),
        )

    async def _count_writes(self, agent: Agent) -> None:
        """Record what the other members lack, in case they return with writes of their own."""
        if agent.volume in self._rescues:
            await last_known.run(agent, replicated(self._rt.cluster)[agent.volume].members)

    async def _add_replicated(self, name: str, config: ReplicatedVolume) -> None:
        rt, found = self._rt, copies.read(self._rt.state / name)
        if found is None or found.obstacle():
            return
        record = VolumeRecord(
            volume=name,
            uuid=found.uuid,
            size=found.size,
            epoch=found.epoch,
            primary=rt.place if found.primary == rt.place else None,
            in_sync=[rt.place],
            members={rt.place: MemberRecord(instance=found.instance)},
        )
        await self._records.create(record, within=WITHIN)
        config = replace(config, members={rt.place: config.members[rt.place]})
        copy = local_copy_of(rt.cluster, name, config, rt.place, rt.state, rt.secrets)
        copy.alone = True
        self._agents[name] = Agent(copy, rt.boot, self._records, self._epochs, self._reports)

    async def _add_drbd(self, name: str, config: DrbdVolume) -> None:
        rt, epoch = self._rt, self._epochs.of(name).mark.epoch
        record = membership.create(name, uuid7(), 1, list(config.members), rt.place)
        await self._records.create(replace(record, primary=rt.place, epoch=epoch), within=WITHIN)
        member = Member(
            name,
            config,
            Resource(rt.cluster, name, config, rt.place),
            node=rt.place,
            boot=rt.boot,
            record_store=self._records,
            epoch_store=self._epochs,
            reports=self._reports,
        )
        self._agents[name] = DrbdAgent(member, lambda: None)

    async def _add_shared(self, name: str, config: SharedVolume) -> None:
        # On record as marked, so that an empty mount point is not taken for the volume.
        record = VolumeRecord(volume=name, uuid="", size=1, in_sync=[], members={}, folder=True)
        await self._records.create(record, within=WITHIN)
        self._agents[name] = SharedVolumeAgent(
            name,
            config,
            driver_for(name, config, self._rt.cluster, self._rt.place),
            self._epochs,
            self._shared,
            lambda data, _: self._reports.publish(name, data, None),
        )

    async def _renew_lease(self) -> None:
        while True:
            until = clock.monotonic() + LEASE
            lease = NodeLease(node=self._rt.place, boot=self._rt.boot, since=0, valid_until=until)
            for agent in self._agents.values():
                if isinstance(agent, Agent):
                    agent.lease(lease)
            await asyncio.sleep(5 * POLL)

    async def _obey(self, order: VolumeOrder) -> Acknowledged:
        agent, activates = self._agents.get(order.volume), order.action == "activate"
        if agent is None:
            problem = f"{self._rt.place} has no usable copy of it" if activates else ""
            return Acknowledged(ok=not problem, error=problem)
        try:
            if isinstance(agent, Agent):
                with contextlib.suppress(TimeoutError):  # the agent says what is wrong
                    await asyncio.wait_for(agent.supervisor.ready.wait(), WITHIN)
                if activates:
                    await _undo_resync(agent, order)
            if activates and not isinstance(agent, SharedVolumeAgent):
                await self._accept_loss(order.volume)
            return await agent.order(order)
        except HoldfastError as error:
            return Acknowledged(ok=False, error=f"{error.problem}; {error.cure}")

    async def _accept_loss(self, volume: str) -> None:
        """For a copy that knows by itself that it is behind."""
        rescue, now = self._rescues[volume], clock.read()
        await self._records.change(
            volume,
            lambda old: transitions.accept_loss(
                old, rescue.node, rescue.operator, rescue.loss, now=now
            ),
            within=WITHIN,
        )


async def _undo_resync(agent: Agent, order: VolumeOrder) -> None:
    """Go back to the last consistent state. Raises HoldfastError."""
    state = await agent.role.healthy()
    if state.resyncing:
        await agent.role.connected().order(
            lambda n: FallBack(id=n, epoch=state.epoch, incident=order.incident, cause=order.cause),
            within=FALL_BACK_WITHIN,
        )
    deadline = clock.monotonic() + WITHIN
    while (await agent.role.healthy()).resyncing:
        if clock.monotonic() > deadline:
            problem, cure = "its resync is still being undone", "the group starts afterwards"
            raise HoldfastError(problem, place=f"volume {order.volume}", cure=cure)
        await asyncio.sleep(POLL)
