"""The services of a replicated volume's members in one process, with real data paths beside it."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Literal

from holdfast import clock
from holdfast.bus.bus import Bus
from holdfast.config.volumes import ReplicatedVolume, VolumeMember
from holdfast.events import Draft
from holdfast.ids import uuid7
from holdfast.local.stopping import end
from holdfast.storage_replication.blocks.smallfile import FolderStore, SmallFile
from holdfast.storage_replication.disk import superblock
from holdfast.storage_replication.disk.bitmap import PAGE, Bitmap, pages_for
from holdfast.storage_replication.disk.member import ACTIVITY
from holdfast.storage_replication.shell.epoch_store import EpochStore
from holdfast.storage_replication.shell.record_store import RecordStore
from holdfast.storage_replication.shell.replicated.agent import Agent
from holdfast.storage_replication.shell.replicated.local_copy import LocalCopy
from holdfast.storage_replication.shell.replicated.requests import carry_out
from holdfast.storage_replication.shell.reports import Reports
from holdfast.structs import replace
from holdfast.timing import PROFILES
from holdfast.volumes import VolumeRecord, VolumeStore
from holdfast.wire import VolumeOrder
from holdfast.wire.volumes import AcceptLoss, ChangeMember, CreateVolume, NodeLease, VolumeAnswer
from tests.support.nats import free_ports
from tests.support.nbd_client import Client
from tests.support.waiting import until

VOLUME, BOOT = "v", "00000000-0000-4000-8000-000000000001"
SIZE = 16 << 20
WITHIN = 60.0
IDLE = 6.0


class Host:
    """One node: its files, and its storage service as far as this volume goes."""

    def __init__(self, bus: Bus, folder: Path, config: ReplicatedVolume, node: str) -> None:
        self.bus, self.node = bus, node
        self.folder = folder / node
        self.folder.mkdir(exist_ok=True)
        self.disk = Path(config.members[node].path)
        self.place = LocalCopy(
            volume=VOLUME,
            node=node,
            config=config,
            folder=self.folder / VOLUME,
            secrets=folder / "none",
            hosts={name: ("127.0.0.1", one.port) for name, one in config.members.items()},
            member_timeout=PROFILES["standard"].stall,
            frozen_after=WITHIN,
        )
        self.events: list[Draft] = []
        self.pid = 0
        self.agent: Agent
        self.register: RecordStore
        self._tasks: list[asyncio.Task[None]] = []

    def start(self, lease: float = 600.0) -> None:
        """The service, with a lease for so many seconds; a data path that runs is found."""
        reports = Reports(self.node, self.events.append, lambda: None)
        self.register = RecordStore(
            VolumeStore(self.bus), lambda record: self.agent.recorded(record), reports.tell
        )
        self.agent = Agent(self.place, BOOT, self.register, EpochStore(self.folder), reports)
        self.agent.lease(
            NodeLease(node=self.node, boot=BOOT, since=1.0, valid_until=clock.monotonic() + lease)
        )
        self._tasks = [asyncio.create_task(one) for one in (self.register.run(), self.agent.run())]

    async def stop(self) -> None:
        """The service, as if killed; its data path goes on."""
        state = self.agent.supervisor.state
        self.pid = state.pid if state is not None else 0
        tasks, self._tasks = self._tasks, []
        await end(*tasks)

    def write(self, offset: int, data: bytes) -> None:
        """As a client of this primary; durable on return. Call it in a thread: the data path may
        wait for an answer of its service, which needs the loop."""
        with Client(self.place.socket, export=VOLUME.encode()) as client:
            assert client.write(offset, data) == client.flush() == 0

    async def idle(self) -> None:
        """No extent is active at this primary: what it knows is in its dirty maps.

        An orderly stop does at once what would take two minutes without a write.
        """
        epoch, in_sync = self.record.epoch, self.record.in_sync
        await self.counts(*in_sync)
        released = await self.agent.order(replace(self.activate(epoch), action="release"))
        assert released.ok, released.error
        await self.lead(epoch)
        await self.counts(*in_sync)
        store = FolderStore(self.place.folder, SmallFile)
        found = superblock.load(store, self.node)
        assert found is not None
        count = found.geometry.extents(found.size)
        bits = Bitmap(
            store.open(ACTIVITY, pages_for(count) * PAGE), count, f"{found.uuid}/{ACTIVITY}"
        )
        bits.load()
        assert list(bits) == []

    def settled(self) -> bool:
        """Whether this member knows, too, that it is in sync: its service, and its own files."""
        record = self.register.record(VOLUME)
        if self.agent.supervisor.state is None or record is None or not record.counts(self.node):
            return False
        found = superblock.load(FolderStore(self.place.folder, SmallFile), self.node)
        return found is not None and not found.resyncing

    async def end(self) -> None:
        """Service and data path."""
        await self.stop()
        with contextlib.suppress(OSError):
            await self.agent.supervisor.end_unheard()
        if (child := self.agent.supervisor._process) is not None:  # it may not listen yet
            child._popen.kill()
            await until(child.ended.is_set, within=WITHIN, what="its data path is reaped")

    @property
    def data_path(self) -> int:
        """Its process, as it last said."""
        assert self.pid
        return self.pid

    @property
    def record(self) -> VolumeRecord:
        found = self.register.record(VOLUME)
        assert found is not None
        return found

    async def lead(self, epoch: int) -> None:
        """As recovery orders it."""
        await until(self.agent.supervisor.ready.is_set, within=WITHIN, what="its data path runs")
        answer = await self.agent.order(self.activate(epoch))
        assert answer.ok, answer.error

    def activate(self, epoch: int) -> VolumeOrder:
        """What recovery would send."""
        return VolumeOrder(
            action="activate", volume=VOLUME, node=self.node, boot=BOOT, epoch=epoch,
            intent=uuid7(), incident=uuid7(), cause=uuid7(),
        )  # fmt: skip

    async def change(self, action: Literal["add", "remove"], member: str) -> VolumeAnswer:
        """As `holdfast volume members` asks."""
        request = ChangeMember(
            volume=VOLUME,
            operator="ana",
            action=action,
            member=member,
        )
        return await carry_out(self.agent, request)

    async def accept_loss(self) -> None:
        """As `holdfast start --accept-loss` asks."""
        request = AcceptLoss(volume=VOLUME, operator="ana", stated="all")
        answer = await carry_out(self.agent, request)
        assert answer.ok, answer.text

    async def counts(self, *names: str) -> None:
        """Who is in sync, exactly; as its primary knows it, too."""

        def so() -> bool:
            state, record = self.agent.supervisor.state, self.register.record(VOLUME)
            if (
                state is None
                or record is None
                or {*record.in_sync, *record.following} != set(names)
            ):
                return False
            streaming = {n for n, one in state.members.items() if one.phase == "streaming"}
            return streaming == set(names) - {self.node}

        await until(so, within=WITHIN, what=f"{names} are in sync")


@asynccontextmanager
async def hosts(
    bus: Bus, folder: Path, *names: str, mode: Literal["sync", "async"] = "sync"
) -> AsyncIterator[dict[str, Host]]:
    """Started, the first one leads at epoch 1, and all of them are in sync."""
    ports = free_ports(len(names))
    config = ReplicatedVolume(
        size="16MiB",
        mode=mode,
        members={
            name: VolumeMember(path=str(folder / f"{name}.raw"), port=port)
            for name, port in zip(names, ports, strict=True)
        },
    )
    made = {name: Host(bus, folder, config, name) for name in names}
    first = made[names[0]]
    try:
        for host in made.values():
            host.start()
        request = CreateVolume(volume=VOLUME, operator="ana")
        answer = await carry_out(first.agent, request)
        assert answer.ok, answer.text
        await first.lead(1)
        await first.counts(*names)
        for host in made.values():
            await until(host.settled, within=WITHIN, what=f"{host.node} knows that it is in sync")
        yield made
    finally:
        for host in made.values():
            await host.end()
