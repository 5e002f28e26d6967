"""A file system on a disk that is slow has not failed, in the probe and in a stop."""

import asyncio
import contextlib
import os
import signal

import pytest

from holdfast.events.fields import Health
from holdfast.kinds.filesystem import watch
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.local.stopping import end
from tests.integration.test_kind_filesystem_watched import GROUP, KNOWN
from tests.support.mounting import Mounted
from tests.support.recovery_host import host
from tests.support.slow_disk import slow_disk
from tests.support.waiting import until

pytestmark = pytest.mark.slow
RATE = 4 << 20


@pytest.fixture
def disk(tmp_path):
    with slow_disk(tmp_path / "slow", 256 << 20, RATE) as made:
        yield made


def write(path, seconds, *, queued=False):
    """As much as the disk needs so many seconds for. `queued`: its writing begins at once."""
    with path.open("wb") as file:
        file.write(b"x" * (seconds * RATE))
        if queued:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


async def test_the_probe_fails_only_when_writes_no_longer_complete(disk, tmp_path, monkeypatch):
    for name, value in (("POLL_INTERVAL", 0.5), ("WITHIN", 1.0), ("HANGS", 6.0)):
        monkeypatch.setattr(watch, name, value)
    config = FilesystemResource(mountpoint=str(tmp_path / "root"), device=str(disk.device))
    mounted, reports = Mounted(config), []
    mounted.ok("start")
    writing = asyncio.create_task(asyncio.to_thread(write, mounted.root / "dump", 20, queued=True))
    watching = asyncio.create_task(watch.make(config, KNOWN).run(lambda *one: reports.append(one)))
    try:
        await until(lambda: sum("is slow" in why for _, why in reports[-9:]) == 9)
        assert Health.FAILED not in dict(reports)
        disk.server.send_signal(signal.SIGSTOP)
        await until(lambda: reports[-1][0] is Health.FAILED)
        disk.server.send_signal(signal.SIGCONT)
        await until(lambda: reports[-1][0] is Health.OK)
    finally:
        disk.server.send_signal(signal.SIGCONT)
        await end(watching)
        await writing
    mounted.ok("stop")


@contextlib.asynccontextmanager
async def overdue_stop(disk, bus, server, folder):
    """A host whose unmount has outlasted `stop_timeout`, and the first reply to that order."""
    groups = GROUP.format(device=disk.device, root=folder / "root").replace("= 40", "= 12")
    async with host(bus, server, folder / "alpha", groups, profile="tolerant") as alpha:
        assert (await alpha.done("start", 1, "start")).error == ""
        await asyncio.to_thread(write, folder / "root/dump", 28)
        first = await alpha.order("stop", 1, "stop")
        await until(lambda: "slow disk" in alpha.pulses[-1].groups[0].reason)
        yield alpha, first


async def test_a_stop_waits_for_an_unmount_that_writes(disk, nats_server, make_bus, tmp_path):
    bus = await make_bus([nats_server])
    async with overdue_stop(disk, bus, nats_server, tmp_path) as (alpha, first):
        assert (await alpha.order("stop", 1, "stop")).takes > first.takes, "the leader waits too"
        assert (await alpha.done("stop", 1, "stop")).error == ""


async def test_such_a_stop_fails_when_the_disk_hangs(disk, nats_server, make_bus, tmp_path):
    bus = await make_bus([nats_server])
    async with overdue_stop(disk, bus, nats_server, tmp_path) as (alpha, _):
        disk.server.send_signal(signal.SIGSTOP)
        assert (await alpha.done("stop", 1, "stop")).error
        disk.server.send_signal(signal.SIGCONT)
        await alpha.group("stopped")
