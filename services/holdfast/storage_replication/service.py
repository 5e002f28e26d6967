"""The service: orders for volumes, probes of the active ones, pulses while one fails."""

import asyncio
import contextlib
from collections.abc import Callable, Coroutine
from functools import cached_property
from typing import Any

from holdfast import clock
from holdfast.bus import subjects
from holdfast.bus.bus import BusError
from holdfast.bus.requests import Gate
from holdfast.config.volume_check import devices, mounting, reached_by
from holdfast.config.volumes import DrbdVolume, SharedVolume
from holdfast.errors import HoldfastError
from holdfast.events import EventData
from holdfast.events.fields import volume_entity
from holdfast.local.stopping import end
from holdfast.service import Runtime
from holdfast.storage_replication.core.arrivals import OFFLINE
from holdfast.storage_replication.shell import filesystems
from holdfast.storage_replication.shell.drbd.agent import DrbdAgent
from holdfast.storage_replication.shell.drbd.member import Member
from holdfast.storage_replication.shell.drbd.resource import Resource
from holdfast.storage_replication.shell.drivers import driver_for
from holdfast.storage_replication.shell.epoch_store import EpochStore
from holdfast.storage_replication.shell.replicated.manager import ReplicatedVolumes
from holdfast.storage_replication.shell.replicated.views import Views
from holdfast.storage_replication.shell.shared_records import SharedRecords
from holdfast.storage_replication.shell.shared_volume import SharedVolumeAgent
from holdfast.structs import replace
from holdfast.wire import Acknowledged, MonitorPulse, VolumeOrder
from holdfast.wire.images import ImageAnswer, ImageRequest, SnapshotsReply
from holdfast.wire.pulses import select_for_pulse
from holdfast.wire.restores import RestoreReply, RestoreRequest
from holdfast.wire.views import ViewRequest, ViewsReply
from holdfast.wire.volumes import NodeLease, ResizeVolume, VolumeAnswer, VolumePulse, VolumeRequest
lazy from holdfast.storage_replication.shell.restore.requests import Restores
lazy from holdfast.storage_replication.shell.snapshots.keeper import Keeper

AdminRequest = VolumeRequest | ViewRequest | ImageRequest | RestoreRequest
AWAITED_FOR = 10.0
"""Seconds after which recovery has long asked again, and waits for that answer instead."""


class OrdersInProgress:
    """The orders that have no answer yet."""

    def __init__(self, obey: Callable[[VolumeOrder], Coroutine[Any, Any, Acknowledged]]) -> None:
        self._obey = obey
        self._last: dict[str, tuple[VolumeOrder, asyncio.Task[Acknowledged]]] = {}

    async def answer(self, order: VolumeOrder) -> Acknowledged | None:
        """A repetition gets the answer to the first, unless another order came between them."""
        last, work = self._last.get(order.volume, (None, None))
        if work is None or work.done() or last != order:
            work = asyncio.create_task(self._obey(order))
            self._last[order.volume] = (order, work)
        await asyncio.wait([work], timeout=AWAITED_FOR)
        return work.result() if work.done() else None


class NotANode(HoldfastError):
    """The service was started at a place that is no host."""


async def main(rt: Runtime) -> None:
    """Serve this node's volumes until told to stop. Active volumes stay active (I10)."""
    if rt.place not in rt.cluster.nodes:
        raise NotANode(
            f"{rt.place} is not one of the nodes ({', '.join(rt.cluster.nodes)})",
            place="--place",
            cure="run storage_replication on nodes only; a witness has no volumes",
        )
    await Storage(rt).run()


class Storage:
    """One node's volumes."""

    def __init__(self, rt: Runtime) -> None:
        """Load the memory. Raises MemoryFailed."""
        self._rt = rt
        self._subject = subjects.command(rt.place, "storage_replication")
        self._epoch_store = EpochStore(rt.state)
        self._changed = asyncio.Event()
        self._replicated = ReplicatedVolumes(rt, self._epoch_store, self._changed.set)
        self._shared_records = SharedRecords(self._replicated.record_store)
        self._shared_volumes: dict[str, SharedVolumeAgent] = {}
        self._drbd: dict[str, DrbdAgent] = {}
        self._orders = OrdersInProgress(self._obey)
        self._reports = self._replicated.reports
        self._views = Views(rt.place, self._replicated.agents, self._reports)
        self._restores: Restores | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._follows = self._inspects = False
        """The records of volumes; and, of folders, what is seen here."""
        self._exports = False

    async def run(self) -> None:
        """Work until stopping."""
        rt = self._rt
        self._run(self._pulses(), "pulses")
        try:
            await rt.bus.serve(self._subject, VolumeOrder | NodeLease | ViewRequest, self._ordered)
            admin = subjects.storage_admin(rt.place)
            await rt.bus.serve(admin, AdminRequest, self._asked, Gate(rt))
            await self._keep(list(self._replicated.agents))
            rt.reconfigured = self._reconfigured
            self._reconfigured()
            await rt.stopping.wait()
        finally:
            rt.reconfigured = None
            await end(*self._tasks)

    def _reconfigured(self) -> None:
        """The cluster file may have new volumes, new sizes, or fewer volumes."""
        self._run(self._keep(self._replicated.configure()), "new volumes")

    def _run(self, work: Coroutine[Any, Any, None], name: str) -> asyncio.Task[None]:
        task = self._rt.spawn(work, name)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _keep(self, replicated: list[str]) -> None:
        """Begin with these, and with what all nodes reach and is new in the cluster file. What is
        taken out of it is kept until the next start: it may be in use."""
        cluster = self._rt.cluster
        for name, config in cluster.volumes.items():
            if isinstance(config, SharedVolume) and name not in self._shared_volumes:
                made = driver_for(name, config, cluster, self._rt.place)
                shared_volume = SharedVolumeAgent(
                    name, config, made, self._epoch_store, self._shared_records, self._emit
                )
                self._shared_volumes[name] = shared_volume
                self._run(self._watch(shared_volume), f"volume {name}")
            elif isinstance(config, DrbdVolume) and self._rt.place in config.members:
                self._keep_drbd(name, config)
        if self._known() and not self._follows:
            self._follows = True
            self._run(self._replicated.record_store.run(), "records")
            self._run(self._replicated.tell_owed(), "owed events")
        if self._shared_volumes and not self._inspects:
            self._inspects = True
            self._run(self._shared_records.run(), "folders")
        if self._replicated.agents and not self._exports:
            self._exports = True
            self._run(self._keeper.run(), "snapshots and exports")
        self._replicated.start(replicated, self._run)
        if replicated:
            self._changed.set()

    def _keep_drbd(self, name: str, config: DrbdVolume) -> None:
        if name in self._drbd:
            return
        rt = self._rt
        member = Member(
            name,
            config,
            Resource(rt.cluster, name, config, rt.place),
            node=rt.place,
            boot=rt.boot,
            record_store=self._replicated.record_store,
            epoch_store=self._epoch_store,
            reports=self._reports,
        )
        self._drbd[name] = DrbdAgent(member, self._changed.set)
        self._run(self._drbd[name].run(), f"volume {name}")

    def _known(self) -> set[str]:
        return {*self._shared_volumes, *self._drbd, *self._replicated.agents}

    @cached_property
    def _keeper(self) -> Keeper:
        volumes = self._replicated
        return Keeper(self._rt, self._views.carry_out, volumes.pulses, volumes.record_store.record)

    async def _asked(
        self, request: AdminRequest
    ) -> VolumeAnswer | ViewsReply | SnapshotsReply | ImageAnswer | RestoreReply:
        if isinstance(request, ImageRequest):
            return await self._keeper.asked(request)
        if isinstance(request, RestoreRequest):
            return await self._restorer().asked(request)
        if isinstance(request, ViewRequest):
            return await self._views.asked(request)
        if request.volume not in self._known():
            await self._rt.catch_up()
        answer = await self._drbd.get(request.volume, self._replicated).asked(request)
        if answer.ok and isinstance(request, ResizeVolume) and request.volume in self._drbd:
            return await self._drbd_resized(request.volume, answer)
        return answer

    def _restorer(self) -> Restores:
        self._restores = self._restores or Restores(self._rt, self._replicated.agents, self._run)
        return self._restores

    async def _drbd_resized(self, volume: str, answer: VolumeAnswer) -> VolumeAnswer:
        """Grow the file system, too. `answer` has no text if the device has kept its size."""
        cluster, done = self._rt.cluster, [answer.text] if answer.text else []
        if (files := mounting(cluster, volume)) is not None:
            files = files.on_node(self._rt.place)
            grown, problem = await filesystems.grow(files, devices(cluster).get(volume, ""))
            if problem:
                text = "; ".join([*done, f"{files.mountpoint} does not grow: {problem}"])
                return replace(answer, ok=False, text=text)
            done += [f"{files.mountpoint} has grown"] if grown else []
        nothing = "there is nothing to grow; enlarge its disk on both nodes first"
        return replace(answer, ok=bool(done), text="; ".join(done) or nothing)

    async def _ordered(
        self, order: VolumeOrder | NodeLease | ViewRequest
    ) -> Acknowledged | ViewsReply | None:
        if isinstance(order, ViewRequest):
            return await self._views.carry_out(order)
        if isinstance(order, NodeLease):
            self._replicated.lease(order)
            for agent in self._drbd.values():
                agent.lease(order)
            return None
        if order.volume not in self._known():
            await self._rt.catch_up()  # recovery may have a new cluster file a moment before
        kind, problem = self._misdirected(order)
        if problem:
            self._rt.rejects.reject(self._subject, kind, problem)
            if order.boot != self._rt.boot:
                return None  # a copy of this machine may be there: the one that is meant answers
            return Acknowledged(ok=False, error=problem)
        if order.action == "discard" and order.volume not in self._replicated.agents:
            return Acknowledged(ok=True)
        if order.volume not in self._known():
            return self._unknown(order)
        try:
            if order.volume in self._replicated.agents:
                return await self._replicated.order(order, self._run)
            return await self._orders.answer(order)
        except HoldfastError as error:
            return Acknowledged(ok=False, error=f"it cannot be recorded: {error.problem}")

    async def _obey(self, order: VolumeOrder) -> Acknowledged:
        if order.action == "receive":
            problem = f"a guest migrates live only on volumes of driver `replicated`: {OFFLINE}"
            return Acknowledged(ok=False, error=problem)
        return await (self._drbd.get(order.volume) or self._shared_volumes[order.volume]).order(
            order
        )

    def _misdirected(self, order: VolumeOrder) -> tuple[str, str]:
        if order.node != self._rt.place:
            return "forged", f"meant for node {order.node}, this is {self._rt.place}"
        if order.boot != self._rt.boot:
            return "stale", f"meant for boot {order.boot}, this is boot {self._rt.boot}"
        return "", ""

    def _unknown(self, order: VolumeOrder) -> Acknowledged:
        known = self._epoch_store.of(order.volume)
        if order.action == "release" and not (known.active and known.mark.boot == self._rt.boot):
            return Acknowledged(ok=True)  # a removed volume, which this boot does not serve
        problem = (
            f"the configuration in use on {self._rt.place} has no volume {order.volume} for this "
            "node: `holdfast status` shows which configuration each place uses"
        )
        return Acknowledged(ok=False, error=problem)

    async def _watch(self, shared_volume: SharedVolumeAgent) -> None:
        """Probe the volume for as long as it is active in this boot."""
        while True:
            remembered = shared_volume.remembered
            if remembered.active and remembered.mark.boot == self._rt.boot:
                problem = await shared_volume.probe()
                if shared_volume.remembered == remembered:
                    self._reports.own(shared_volume.volume, remembered.mark.epoch, problem)
            else:
                self._reports.forget(shared_volume.volume)
            shown = self._rt.place in reached_by(self._rt.cluster, shared_volume.volume)
            if shown and await shared_volume.inspect():
                self._changed.set()
            await asyncio.sleep(shared_volume.config.probe_interval)

    async def _pulses(self) -> None:
        """At once on a change, and every `pulse_every` while there is something to say."""
        volumes = self._volumes()
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(
                    self._rt.timing.pulse_every if self._reports.failing or volumes else None
                ):
                    await self._changed.wait()
            self._changed.clear()
            volumes = self._volumes()
            pulse = MonitorPulse(
                node=self._rt.place,
                boot=self._rt.boot,
                service="storage_replication",
                now=clock.monotonic(),
                signals=select_for_pulse(self._reports.failing),
                volumes=volumes,
            )
            with contextlib.suppress(BusError):
                await self._rt.bus.publish(subjects.pulse(self._rt.place), pulse)

    def _volumes(self) -> list[VolumePulse]:
        shared = (
            shared_volume.pulse(self._rt.boot) for shared_volume in self._shared_volumes.values()
        )
        drbd = (agent.pulse() for agent in self._drbd.values())
        replicated = self._replicated.pulses()
        if self._restores is not None:
            replicated = [self._restores.with_progress(one) for one in replicated]
        return [*replicated, *(one for one in (*shared, *drbd) if one is not None)]

    def _emit(self, data: EventData, order: VolumeOrder) -> str:
        return self._rt.emit(
            data,
            entity=volume_entity(order.volume),
            incident=order.incident or None,
            cause=order.cause or None,
        )
