"""A disk that refuses pages while the data path is killed which would be told of that.

The disk is a loop device over nbdfuse over nbdkit, which answers late, and fails if told to.
"""

import asyncio
import os
import signal
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast.nbd_protocol import Command
from holdfast.storage_replication.shell.replicated.local_copy import LocalCopy
from holdfast.storage_replication.shell.replicated.lost_pages import LostPages
from holdfast.storage_replication.shell.replicated.supervisor import gone
from tests.support.lone_copy import lead, lone_place, supervised
from tests.support.nbd_client import Client, request
from tests.system.volumes.nbdkit_device import nbdkit_device

pytestmark = pytest.mark.volumes
MIB = 1 << 20
SIZE = 16 * MIB
LATE = 1.0
"""Seconds until the disk answers a write."""
WITHIN = 20.0


class Disk:
    """`device`, which fails while there is a file `failing`."""

    def __init__(self, device: Path, failing: Path) -> None:
        self.device, self.failing = device, failing


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Disk]:
    failing = tmp_path / "failing"
    arguments = (
        "--filter=delay", "--filter=error", "memory", str(SIZE), f"delay-write={LATE:g}",
        "error-pwrite=EIO", "error-pwrite-rate=100%", f"error-pwrite-file={failing}",
    )  # fmt: skip
    with nbdkit_device(tmp_path, *arguments) as device:
        yield Disk(device, failing)


WRITE_AND_SYNC = """
import os, sys
fd = os.open(sys.argv[1], os.O_RDWR)
os.pwrite(fd, b"x" * 4096, 8192)
os.fdatasync(fd)
"""


async def test_who_has_it_open_from_before_is_told_of_what_another_one_lost(disk: Disk) -> None:
    noted: list[bool] = []
    pages = LostPages(disk.device, lambda: noted.append(True))
    await pages.listen()
    disk.failing.touch()
    command = ("python3", "-c", WRITE_AND_SYNC, str(disk.device))
    assert (await asyncio.to_thread(subprocess.run, command, stderr=subprocess.DEVNULL)).returncode
    late = LostPages(disk.device, lambda: noted.append(False))
    await late.listen()
    assert not await late.check(), "the kernel tells nobody who comes later"
    assert await pages.check()
    assert noted == [True]
    assert not await pages.check(), "once"
    late.close()


def _flushing(place: LocalCopy) -> socket.socket:
    """A client that has written, and waits for its flush."""
    client = Client(place.socket)
    assert client.write(4 * MIB, b"y" * 4096) == 0
    client.sock.sendall(request(Command.FLUSH, 0, 0))
    return client.sock


async def test_a_copy_that_lost_pages_with_its_data_path_is_not_intact(
    tmp_path: Path, disk: Disk
) -> None:
    place = lone_place(tmp_path, disk.device, "16MiB", frozen_after=30.0)
    ends: list[str] = []
    resumed: asyncio.Queue[bool] = asyncio.Queue()

    async def resume() -> None:
        assert paths.state is not None
        resumed.put_nowait(paths.state.intact)
        if not ends:
            await lead(paths.client)
        resumed.put_nowait(True)

    async with (
        supervised(place, resume, ends.append, lambda _: None) as paths,
        asyncio.timeout(60.0),
    ):
        assert await resumed.get()
        assert await resumed.get()
        assert paths.client is not None
        pid = paths.client.pid
        disk.failing.touch()
        with await asyncio.to_thread(_flushing, place):
            await asyncio.sleep(LATE / 2)  # the kernel is at it; nobody can be told yet
            os.kill(pid, signal.SIGKILL)
            assert await gone(pid, WITHIN)
        disk.failing.unlink()
        assert not await resumed.get()
        assert ends == ["signal 9; its disk lost some of what it was given"]
