"""A mounted file system under the eyes of the monitor, and in the hands of recovery."""

import asyncio
import os
import signal
import subprocess
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path

import pytest

from holdfast.events.fields import Health
from holdfast.events.hands import ResourceStarted, ResourceStopped
from holdfast.kinds.base import ResourceState
from holdfast.kinds.filesystem import watch
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.local import mounts
from holdfast.local.stopping import end
from tests.support.buses import MakeBus
from tests.support.data_path import DataPath, running
from tests.support.freezing import freeze
from tests.support.loop_device import loop_device
from tests.support.mounting import Mounted, cleared, need_mounts, own_link
from tests.support.nats import NatsServer
from tests.support.recovery_host import Host, host
from tests.support.waiting import until
from tests.system.volumes.tools import run

pytestmark = pytest.mark.slow

SIZE = 64 << 20
KNOWN = ResourceState(state="running", instance="epoch:1.1", starts=1)
GROUP = """
[groups.web]
nodes = ["alpha", "beta"]
[groups.web.resources.files]
kind = "filesystem"
device = "{device}"
mountpoint = "{root}"
stop_timeout = 40
"""


@pytest.fixture
def device(tmp_path: Path) -> Iterator[Path]:
    """One with ext4."""
    need_mounts()
    file = tmp_path / "disk.raw"
    file.touch()
    os.truncate(file, SIZE)
    run("mkfs.ext4", "-q", file)
    with loop_device(file) as made, cleared(tmp_path):
        yield made


class Seen:
    """What the watcher said last."""

    def __init__(self) -> None:
        self.health, self.why = Health.UNKNOWN, ""
        self.looking = asyncio.Lock()
        """A look writes to the file system, which is busy meanwhile."""

    def hear(self, health: Health, why: str) -> None:
        self.health, self.why = health, why

    async def is_now(self, health: Health, why: str) -> None:
        """Within a few seconds, though the next look is far."""
        await until(lambda: self.health is health and why in self.why, within=30.0, what=self.why)


@asynccontextmanager
async def watched(config: FilesystemResource) -> AsyncIterator[Seen]:
    """By the monitor's watcher."""
    seen, watcher = Seen(), watch.make(config, KNOWN)
    poll = watcher._poll

    async def locked(report):
        async with seen.looking:
            return await poll(report)

    watcher._poll = locked
    task = asyncio.create_task(watcher.run(seen.hear))
    try:
        yield seen
    finally:
        await end(task)


async def test_what_others_do_to_a_mount_is_seen(
    device: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watch, "POLL_INTERVAL", 1000.0)
    config = FilesystemResource(mountpoint=str(tmp_path / "root"), device=str(device))
    it = Mounted(config)
    it.ok("start")
    async with watched(config) as seen:
        await seen.is_now(Health.OK, "mounted")
        async with seen.looking:  # any mount on this machine begins a look
            run("mount", "-o", "remount,ro", it.root)
        await seen.is_now(Health.FAILED, "read-only")
        run("mount", "-o", "remount,rw", it.root)
        await seen.is_now(Health.OK, "mounted")
        async with seen.looking:
            run("umount", it.root)
        await seen.is_now(Health.FAILED, "was unmounted")


async def test_a_disk_that_hangs_hangs_nobody(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    need_mounts("nbdfuse", "fusermount3")
    for name, value in (("POLL_INTERVAL", 0.5), ("WITHIN", 1.0), ("HANGS", 4.0)):
        monkeypatch.setattr(watch, name, value)
    path = DataPath(tmp_path, size=SIZE)
    with own_link("v1"), running(path), cleared(tmp_path):
        root = str(tmp_path / "root")
        config = FilesystemResource(mountpoint=root, volume="v1", type="ext4")
        it = Mounted(config, path.socket)
        it.ok("start")
        pid = path.pid
        async with watched(config) as seen:
            await seen.is_now(Health.OK, "mounted")
            os.kill(pid, signal.SIGSTOP)
            try:
                await seen.is_now(Health.UNKNOWN, "does not answer")
                await seen.is_now(Health.FAILED, "has not answered")
            finally:
                os.kill(pid, signal.SIGCONT)
            await seen.is_now(Health.OK, "mounted")
        it.ok("stop")


async def test_recovery_starts_adopts_and_stops_it(
    device: Path, nats_server: NatsServer, make_bus: MakeBus, tmp_path: Path
) -> None:
    root = tmp_path / "root"

    def there() -> mounts.Mount | None:
        return mounts.at(mounts.read(), str(root))

    bus = await make_bus([nats_server])
    groups = GROUP.format(device=device, root=root)
    async with host(bus, nats_server, tmp_path / "alpha", groups, profile="tolerant") as alpha:
        for epoch in (1, 2):
            assert (await alpha.done("start", epoch, f"start {epoch}")).error == ""
            before = there()
            assert before is not None
            alpha.kill()
            alpha.start()
            await alpha.group("active")
            assert there() == before, "it was mounted anew"
            assert (await alpha.done("stop", epoch, f"stop {epoch}")).error == ""
            assert there() is None
        await by_somebody(alpha, device, root)


@contextmanager
def as_file(path: DataPath, shown: Path) -> Iterator[subprocess.Popen[bytes]]:
    """The volume, by an nbdfuse that nobody else knows."""
    shown.touch()
    disk = subprocess.Popen(["nbdfuse", shown, path.uri])
    try:
        while shown.stat().st_size != SIZE:
            assert disk.poll() is None
            time.sleep(0.05)
        yield disk
    finally:
        disk.send_signal(signal.SIGCONT)
        run("fusermount3", "-u", shown)
        disk.kill()  # a mount namespace that was made meanwhile keeps a copy of the mount
        disk.wait(20)


async def test_a_stop_that_hangs_is_no_stop(
    nats_server: NatsServer, make_bus: MakeBus, tmp_path: Path
) -> None:
    """The disk is a file of nbdfuse's, which stands still: not even SIGKILL ends who unmounts."""
    need_mounts("nbdfuse")
    path, root, shown = DataPath(tmp_path, size=SIZE), tmp_path / "root", tmp_path / "shown"
    run("mkfs.ext4", "-q", "-F", path.file)
    bus = await make_bus([nats_server])
    with (
        running(path),
        cleared(tmp_path),
        as_file(path, shown) as disk,
        loop_device(shown) as device,
    ):
        groups = GROUP.format(device=device, root=root).replace("= 40", "= 6")
        folder = tmp_path / "alpha"
        async with host(bus, nats_server, folder, groups, profile="tolerant") as alpha:
            assert (await alpha.done("start", 1, "start")).error == ""
            (root / "new").write_text("not written out yet")
            freeze(disk.pid)
            try:
                reply = await alpha.done("stop", 1, "stop")
                assert reply.error
                await alpha.group("unknown")
                await alpha.leased()
            finally:
                disk.send_signal(signal.SIGCONT)
            await alpha.group("stopped")
            assert mounts.at(mounts.read(), str(root)) is None


async def by_somebody(alpha: Host, device: Path, root: Path) -> None:
    """Mounted by hand where the group is stopped, and unmounted by hand where it runs."""
    stops = len(alpha.all(ResourceStopped))
    run("mount", device, root)
    assert (await alpha.done("stop", 2, "look again")).error == ""
    assert mounts.at(mounts.read(), str(root)) is None
    assert (await alpha.done("start", 3, "start 3")).error == ""
    run("umount", root)
    failed = await alpha.failed("files")
    await until(
        lambda: any(one.correlationid == failed for one in alpha.all(ResourceStarted)), within=20.0
    )
    assert mounts.at(mounts.read(), str(root)) is not None
    assert len(alpha.all(ResourceStopped)) > stops
    assert (await alpha.done("stop", 3, "stop 3")).error == ""


async def test_a_look_that_is_slow_is_waited_for(device, tmp_path, monkeypatch):
    monkeypatch.setattr(watch, "WITHIN", 0.001)
    config = FilesystemResource(mountpoint=str(tmp_path / "root"), device=str(device))
    Mounted(config).ok("start")
    told = []
    looking = asyncio.create_task(watch.make(config, KNOWN).run(lambda how, _: told.append(how)))
    try:
        await until(lambda: Health.OK in told, within=watch.HANGS)
    finally:
        await end(looking)
    # Reported once more if the look's own write is seen, which changes the reason.
    assert told[: told.index(Health.OK)] in ([Health.UNKNOWN], [Health.UNKNOWN] * 2)
