"""A file system on a disk that is slow has not failed, in the probe, a start and a stop."""

import asyncio
import contextlib
import signal

import pytest

from holdfast.events.fields import Health
from holdfast.kinds.filesystem import watch
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.local import action_time
from holdfast.local.stopping import end
from tests.integration.test_kind_filesystem_watched import GROUP, KNOWN
from tests.support.freezing import freeze
from tests.support.mounting import Mounted
from tests.support.recovery_host import host
from tests.support.slow_disk import slow_disk
from tests.support.waiting import until
from tests.system.volumes.tools import run

pytestmark = pytest.mark.slow
RATE = 4 << 20
LOADER = """
[groups.web.resources.loader]
kind = "process"
command = ["sh", "-c", "cd {root}; dd </dev/zero >f bs=1M count=80 conv=fsync; mv f g; sleep 1d"]
checks = [{{ kind = "command", command = ["test", "-e", "{root}/g"] }}]
start_timeout = 10
"""


@pytest.fixture
def disk(tmp_path):
    with slow_disk(tmp_path / "slow", 256 << 20, RATE) as made:
        yield made


def write(path, seconds):
    """Into the page cache, as much as the disk needs so many seconds for."""
    path.write_bytes(b"x" * (seconds * RATE))


async def test_the_probe_fails_only_when_writes_no_longer_complete(disk, tmp_path, monkeypatch):
    for name, value in (("POLL_INTERVAL", 0.5), ("WITHIN", 1.0), ("HANGS", 6.0)):
        monkeypatch.setattr(watch, name, value)
    config = FilesystemResource(mountpoint=str(tmp_path / "root"), device=str(disk.device))
    mounted, reports = Mounted(config), []
    mounted.ok("start")
    await asyncio.to_thread(write, mounted.root / "dump", 20)
    # A freeze holds the probe's write: first while the disk works, and then while it is idle.
    freeze = await asyncio.create_subprocess_exec("fsfreeze", "--freeze", mounted.root)
    watching = asyncio.create_task(watch.make(config, KNOWN).run(lambda *one: reports.append(one)))
    try:
        try:
            await until(lambda: Health.FAILED in dict(reports))
            assert freeze.returncode == 0, "it has failed while its disk was writing"
            assert any("is slow" in why for _, why in reports)
        finally:
            await freeze.wait()
            run("fsfreeze", "--unfreeze", mounted.root)
        await until(lambda: reports[-1][0] is Health.OK)
    finally:
        await end(watching)
    mounted.ok("stop")


@contextlib.asynccontextmanager
async def overdue_stop(disk, bus, server, folder, beside="true"):
    """A host whose unmount has outlasted `stop_timeout`, and the first reply to that order."""
    groups = GROUP.format(device=disk.device, root=folder / "root").replace("= 40", "= 12")
    async with host(bus, server, folder / "alpha", groups, profile="tolerant") as alpha:
        assert (await alpha.done("start", 1, "start")).error == ""
        await asyncio.to_thread(write, folder / "root/dump", 28)
        other = await asyncio.create_subprocess_shell(beside, cwd=folder)
        first = await alpha.order("stop", 1, "stop")
        await until(lambda: "slow disk" in alpha.pulses[-1].groups[0].reason)
        yield alpha, first
        await other.wait()


@pytest.mark.parametrize("beside", ["true", "sync -f root"])
async def test_a_stop_waits_for_an_unmount_that_writes(
    disk, beside, nats_server, make_bus, tmp_path
):
    """A write-back that is under way holds the stop before its unmount has begun."""
    bus = await make_bus([nats_server])
    async with overdue_stop(disk, bus, nats_server, tmp_path, beside) as (alpha, first):
        assert (await alpha.order("stop", 1, "stop")).takes > first.takes, "the leader waits too"
        assert (await alpha.done("stop", 1, "stop")).error == ""


async def test_such_a_stop_fails_when_the_disk_hangs(disk, nats_server, make_bus, tmp_path):
    bus = await make_bus([nats_server])
    async with overdue_stop(disk, bus, nats_server, tmp_path) as (alpha, _):
        freeze(disk.server.pid)
        assert (await alpha.done("stop", 1, "stop")).error
        disk.server.send_signal(signal.SIGCONT)
        await alpha.group("stopped")


async def test_a_start_that_waits_for_its_disk_goes_on(disk, nats_server, make_bus, tmp_path):
    groups = (GROUP + LOADER).format(device=disk.device, root=tmp_path / "root")
    bus = await make_bus([nats_server])
    async with host(bus, nats_server, tmp_path / "alpha", groups, profile="tolerant") as alpha:
        await alpha.order("start", 1, "start")
        await until(lambda: "start of loader waits" in alpha.pulses[-1].groups[0].reason)
        assert (await alpha.done("start", 1, "start")).error == ""
        assert (await alpha.done("stop", 1, "stop")).error == ""


async def test_a_disk_that_others_keep_busy_excuses_nobody(disk):
    idle = await asyncio.create_subprocess_exec("sleep", "1d")
    dd = ("dd", "if=/dev/zero", f"of={disk.device}", "bs=256k", "oflag=direct")
    writer = await asyncio.create_subprocess_exec(*dd)
    try:
        async with action_time.observing([str(disk.device)], lambda: [idle.pid]):
            with pytest.raises(TimeoutError):
                async with action_time.timeout(5):
                    await writer.wait()
    finally:
        for one in (idle, writer):
            one.kill()
            await one.wait()
