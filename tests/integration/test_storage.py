"""The storage service as a process, on a real directory that hangs, vanishes and is taken over."""

import asyncio
import fcntl
import os
import subprocess
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from holdfast.bus import subjects
from holdfast.bus.bus import BusError
from holdfast.events import decode_data
from holdfast.events.storage import VolumeActivated, VolumeRefused, VolumeReleased
from holdfast.storage_replication.core.epochs import Mark
from holdfast.storage_replication.shell.drivers.directory import LOCK, DirectoryDriver
from holdfast.wire import Acknowledged, MonitorPulse, Pulse, VolumeOrder
from tests.support.buses import MakeBus
from tests.support.cluster import eventually
from tests.support.nats import NatsServer
from tests.support.recovery_host import BOOT, PATIENCE, Host
from tests.support.waiting import until

VOLUME = """
[volumes.data]
driver = "directory"
path = "{folder}/volume"
probe_interval = 0.1
probe_deadline = {deadline}
"""


class Storage:
    """The service of alpha, and its pulses."""

    def __init__(self, host: Host, volume: Path) -> None:
        self.host, self.volume = host, volume
        self.pulses: list[MonitorPulse] = []
        self._process: subprocess.Popen[bytes] | None = None

    async def start(self) -> None:
        """Start it and wait until it answers; an order for another node changes nothing."""
        self._process = self.host.start(service="storage_replication")
        async with asyncio.timeout(PATIENCE):
            while True:
                try:
                    await self.order("release", 0, node="probe", timeout=0.2)
                except BusError:
                    await asyncio.sleep(0.02)
                    continue
                return

    async def order(
        self,
        action: str,
        epoch: int,
        *,
        boot: str = BOOT,
        node: str = "alpha",
        timeout: float = PATIENCE,
    ) -> Acknowledged:
        """One order, as recovery sends it."""
        order = VolumeOrder(
            action=action,
            volume="data",
            node=node,
            boot=boot,
            epoch=epoch,
            intent="intent",
            incident="incident",
            cause="cause",
        )
        subject = subjects.command("alpha", "storage_replication")
        return await self.host.bus.request(subject, order, Acknowledged, timeout=timeout)

    def hear(self, pulse: Pulse) -> None:
        """Note a pulse of the storage service."""
        if isinstance(pulse, MonitorPulse) and pulse.service == "storage_replication":
            self.pulses.append(pulse)

    def end(self) -> int:
        """End it in order; the exit code."""
        assert self._process is not None
        self._process.terminate()
        return self._process.wait(PATIENCE)

    def kill(self) -> None:
        """End it at once."""
        assert self._process is not None
        self._process.kill()
        self._process.wait(PATIENCE)


@pytest.fixture
async def storage(
    request: pytest.FixtureRequest, nats_server: NatsServer, make_bus: MakeBus, tmp_path: Path
) -> AsyncIterator[Storage]:
    """Alpha's storage service with an empty volume. Parameter: its `probe_deadline`."""
    volume = tmp_path / "volume"
    volume.mkdir()
    text = VOLUME.format(folder=tmp_path, deadline=getattr(request, "param", 30))
    host = Host(await make_bus([nats_server]), nats_server, tmp_path, text)
    await host.listen()
    made = Storage(host, volume)
    await host.bus.subscribe(subjects.pulse("alpha"), Pulse, made.hear)
    await made.start()
    yield made
    made.kill()


async def test_epochs_and_idempotence(storage: Storage) -> None:
    first = await storage.order("activate", 5)
    assert first.ok
    assert first.event == (await storage.host.event(VolumeActivated)).id
    assert (await storage.order("activate", 5)) == Acknowledged(ok=True)
    refused = await storage.order("activate", 4)
    assert "epoch 4 is past" in refused.error
    assert refused.event == (await storage.host.event(VolumeRefused)).id
    assert not (await storage.order("release", 4)).ok, "a past owner may not take it away"
    with pytest.raises(BusError):  # the machine that is meant, of the same name, would answer
        await storage.order("activate", 9, boot="boot-0", timeout=0.5)
    assert not (await storage.order("activate", 9, node="beta")).ok
    assert (await storage.order("release", 5)).event == (
        await storage.host.event(VolumeReleased)
    ).id
    assert (await storage.order("release", 5)) == Acknowledged(ok=True)
    assert len(storage.host.all(VolumeActivated)) == 1


@pytest.mark.slow
async def test_a_folder_receives_no_guest_and_stays_active(storage):
    assert (await storage.order("activate", 3)).ok
    assert "driver `replicated`" in (await storage.order("receive", 3)).error
    assert (await storage.order("discard", 3)).ok
    assert (await storage.order("release", 3)).event, "it was still active"


@pytest.mark.slow
async def test_it_remembers_when_killed_and_the_volume_was_emptied(storage: Storage) -> None:
    assert (await storage.order("activate", 5)).ok
    storage.kill()
    for file in storage.volume.iterdir():
        file.unlink()
    await storage.start()
    assert "epoch 4 is past" in (await storage.order("activate", 4)).error


@pytest.mark.slow
async def test_a_folder_that_lost_its_mark_is_another_one(storage: Storage) -> None:
    assert (await storage.order("activate", 1)).ok
    assert (await storage.order("release", 1)).ok
    storage.volume.rename(storage.volume.with_name("gone"))
    storage.volume.mkdir()
    assert "Mount its file system" in (await storage.order("activate", 2)).error
    assert list(storage.volume.iterdir()) == []
    storage.volume.rmdir()
    storage.volume.with_name("gone").rename(storage.volume)
    assert (await storage.order("activate", 3)).ok


@pytest.mark.slow
@pytest.mark.parametrize("storage", [0.5], indirect=True)
async def test_a_volume_that_hangs_is_refused_in_time_and_the_service_goes_on(
    storage: Storage,
) -> None:
    lock = os.open(storage.volume / LOCK, os.O_RDWR | os.O_CREAT)
    fcntl.flock(lock, fcntl.LOCK_EX)
    try:
        assert (
            "no answer from its storage within 0.5 s" in (await storage.order("activate", 1)).error
        )
        assert "still hangs" in (await storage.order("activate", 1)).error
        assert (await storage.order("release", 1)).ok
    finally:
        os.close(lock)

    # What hung comes to its end when the storage answers again; then the volume is usable.
    async def activated() -> bool:
        return (await storage.order("activate", 2)).ok

    await eventually(activated, "it is activated")
    assert storage.end() == 0


@pytest.mark.slow
async def test_a_failing_volume_is_told_until_it_is_well(storage: Storage) -> None:
    assert (await storage.order("activate", 1)).ok
    storage.volume.rename(storage.volume.with_name("gone"))
    await until(lambda: len(storage.pulses) >= 3, within=PATIENCE, what="pulses while it fails")
    (signal,) = storage.pulses[-1].signals
    assert (signal.entity, signal.layer, signal.state) == ("volume/data", "storage", "failed")
    assert len({pulse.signals[0].event for pulse in storage.pulses}) == 1
    storage.volume.with_name("gone").rename(storage.volume)
    await until(lambda: storage.pulses[-1].signals == [], within=PATIENCE, what="well again")


@pytest.mark.slow
async def test_a_takeover_by_another_node_is_noticed(storage: Storage) -> None:
    assert (await storage.order("activate", 1)).ok
    beta = DirectoryDriver(str(storage.volume), "beta")
    taken = Mark(epoch=2, node="beta", boot="b")
    await asyncio.to_thread(beta.activate, taken, marked=True)
    await until(lambda: bool(storage.pulses), within=PATIENCE)
    assert "no longer that of epoch 1" in storage.pulses[-1].signals[0].reason
    assert not (await storage.order("activate", 1)).ok
    refused = decode_data(await storage.host.event(VolumeRefused))
    assert isinstance(refused, VolumeRefused)
    assert "beta" in refused.reason
