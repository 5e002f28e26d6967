"""A volume that is new everywhere is made by itself; anything else waits, and says for what."""

import asyncio
import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from holdfast.bus import jetstream
from holdfast.bus.bus import Bus
from holdfast.bus.store import ensure_streams
from holdfast.bus.streams import VOLUMES_STREAM
from holdfast.clock import read
from holdfast.config.volumes import ReplicatedVolume, VolumeMember
from holdfast.events.health import HealthSignal
from holdfast.events.storage import VolumeCreated
from holdfast.local.stopping import end
from holdfast.storage_replication.core.pulse import pulse
from holdfast.storage_replication.shell.epoch_store import EpochStore
from holdfast.storage_replication.shell.replicated.creation import AutoCreation
from holdfast.storage_replication.shell.replicated.requests import carry_out
from holdfast.storage_replication.shell.reports import Reports
from holdfast.wire.volumes import CreateVolume
from tests.support.buses import MakeBus
from tests.support.nats import NatsServer, free_ports
from tests.support.volume_agents import SIZE, VOLUME, WITHIN, Host
from tests.support.waiting import until

pytestmark = pytest.mark.slow

EVERY, HEARD_FOR = 0.2, 1.5
MIB = 1 << 20


class New:
    """A node whose volume has no record, and what it tells the others."""

    def __init__(self, bus: Bus, folder: Path, config: ReplicatedVolume, node: str) -> None:
        self.host = Host(bus, folder, config, node)
        self.others: list[New] = []
        self.tasks: list[asyncio.Task[None]] = []

    def start(self, heard_for: float = HEARD_FOR) -> None:
        host = self.host
        host.start()
        reports = Reports(host.node, host.events.append, lambda: None)
        self.creation = AutoCreation(
            host.place, host.register, EpochStore(host.folder), reports,
            pulse_valid_for=heard_for, changed=lambda: None,
        )  # fmt: skip
        self.tasks = [asyncio.create_task(one) for one in (self.creation.run(), self._speak())]

    async def stop(self) -> None:
        tasks, self.tasks = self.tasks, []
        await end(*tasks)
        if tasks:
            await self.host.end()

    async def _speak(self) -> None:
        while True:
            agent, creation = self.host.agent, self.creation
            said = pulse(
                self.host.place, agent.record, agent.supervisor.state, creation.problem,
                read(), creation.blank,
            )  # fmt: skip
            for other in self.others:
                if other.tasks:
                    other.creation.on_pulse(self.host.node, said)
            await asyncio.sleep(EVERY)

    async def waits(self, reason: str) -> None:
        await until(lambda: reason in self.creation.problem, within=WITHIN, what=reason)
        await asyncio.sleep(2 * HEARD_FOR)  # nothing comes of it, for as long as that takes else
        assert reason in self.creation.problem
        assert self.host.register.record(VOLUME) is None


@asynccontextmanager
async def new_pair(bus: Bus, folder: Path) -> AsyncIterator[tuple[New, New]]:
    ports = free_ports(2)
    members = {
        name: VolumeMember(path=str(folder / f"{name}.raw"), port=port)
        for name, port in zip(("alpha", "beta"), ports, strict=True)
    }
    config = ReplicatedVolume(size="16MiB", members=members)
    alpha, beta = (New(bus, folder, config, name) for name in members)
    alpha.others, beta.others = [beta], [alpha]
    try:
        yield alpha, beta
    finally:
        await alpha.stop()
        await beta.stop()


@pytest.fixture
async def streams(nats_cluster: list[NatsServer], make_bus: MakeBus) -> Bus:
    """A cluster's bus, with no volume on record."""
    bus = await make_bus(nats_cluster)
    await ensure_streams(bus, len(bus.servers))
    return bus


async def made(*nodes: New) -> None:
    for node in nodes:
        await until(
            node.host.agent.supervisor.ready.is_set, within=WITHIN, what="its data path runs"
        )
        assert node.host.record.in_sync == ["alpha", "beta"]


async def test_blank_copies_are_a_volume_and_all_of_them_count(
    streams: Bus, tmp_path: Path
) -> None:
    async with new_pair(streams, tmp_path) as (alpha, beta):
        beta.host.disk.touch()
        with beta.host.disk.open("r+b") as file:
            file.write(bytes(SIZE))  # nothing, but not a hole
        alpha.start()
        await alpha.waits("its copy on beta is not heard")
        beta.start()
        await made(alpha, beta)
        await alpha.host.lead(1)
        await asyncio.to_thread(alpha.host.write, 3 * MIB, b"kept" * 1000)
        await alpha.host.counts("alpha", "beta")
        assert beta.host.disk.read_bytes() == alpha.host.disk.read_bytes()
        seen, created = alpha.host.events[:2]
        assert isinstance(seen.data, HealthSignal)
        assert isinstance(created.data, VolumeCreated)
        assert created.cause == seen.id
        for node in (alpha, beta):
            answer = await carry_out(node.host.agent, CreateVolume(volume=VOLUME, operator="ann"))
            assert answer.ok, answer.text


@pytest.mark.parametrize("offset", [0, 9 * MIB, SIZE - 1])
async def test_a_copy_that_holds_something_is_an_operators_matter(
    streams: Bus, tmp_path: Path, offset: int
) -> None:
    async with new_pair(streams, tmp_path) as (alpha, beta):
        beta.host.disk.write_bytes(bytes(offset) + b"x" + bytes(SIZE - offset - 1))
        before = beta.host.disk.read_bytes()
        alpha.start()
        beta.start()
        await alpha.waits("`holdfast volume create v --content-of beta`")
        answer = await carry_out(beta.host.agent, CreateVolume(volume=VOLUME, operator="ann"))
        assert answer.ok, answer.text
        await until(beta.host.agent.supervisor.ready.is_set, within=WITHIN, what="it runs")
        await beta.host.lead(1)
        await beta.host.counts("alpha", "beta")
        assert alpha.host.disk.read_bytes() == before


async def test_what_was_written_before_the_first_start_is_not_taken_for_nothing(
    streams: Bus, tmp_path: Path
) -> None:
    """It was blank when that was said, and its service then died."""
    async with new_pair(streams, tmp_path) as (alpha, beta):
        beta.start()
        await until(lambda: beta.creation.blank is not None, within=WITHIN, what="it is blank")
        said = pulse(beta.host.place, None, None, "", read(), beta.creation.blank)
        await beta.stop()
        beta.host.disk.write_bytes(b"precious" + bytes(SIZE - 8))
        alpha.start(heard_for=WITHIN)
        alpha.creation.on_pulse("beta", said)
        await until(alpha.host.agent.supervisor.ready.is_set, within=WITHIN, what="it is made")
        beta.start()
        problem = "holds data"
        await until(
            lambda: problem in beta.host.agent.supervisor.problem, within=WITHIN, what=problem
        )
        assert beta.host.disk.read_bytes().startswith(b"precious")


async def test_a_lost_bucket_is_not_taken_for_a_new_volume(streams: Bus, tmp_path: Path) -> None:
    """Not even where the copy that had everything is blank by now."""
    async with new_pair(streams, tmp_path) as (alpha, beta):
        alpha.start()
        beta.start()
        await made(alpha, beta)
        await alpha.host.lead(1)
        await alpha.stop()
        await beta.stop()
        await jetstream.api(streams, f"STREAM.DELETE.{VOLUMES_STREAM}", {}, timeout=5)
        await ensure_streams(streams, len(streams.servers))
        shutil.rmtree(beta.host.place.folder)
        beta.host.disk.unlink()
        alpha.start()
        beta.start()
        await beta.waits("alpha served it at epoch 1")
