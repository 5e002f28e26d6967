"""A data path waits for its disk, here a file system that is frozen as for a snapshot."""

import asyncio
import contextlib
import os
import subprocess

import pytest

from holdfast.storage_replication.shell.replicated import supervisor
from tests.support.lone_copy import lead, lone_place, supervised
from tests.support.nbd_client import Client
from tests.support.waiting import until

pytestmark = [
    pytest.mark.volumes,
    pytest.mark.skipif(os.geteuid() != 0, reason="only root may mount"),
]
FROZEN_AFTER = 2.5


def run(*words):
    subprocess.run(words, check=True, timeout=60)


@pytest.fixture
def disk(tmp_path):
    folder, image = tmp_path / "disk", tmp_path / "disk.img"
    folder.mkdir()
    run("mkfs.ext4", "-q", image, "64M")
    run("mount", "-o", "loop", image, folder)
    yield folder
    run("umount", "--lazy", folder)


@contextlib.contextmanager
def frozen(disk):
    run("fsfreeze", "--freeze", disk)
    try:
        yield
    finally:
        run("fsfreeze", "--unfreeze", disk)


@pytest.fixture
async def served(tmp_path, disk):
    """A client of a supervised data path, and the problems that the supervisor reports."""
    place = lone_place(tmp_path / "state", disk / "a.raw", "16MiB", frozen_after=FROZEN_AFTER)
    problems, promoted = [], asyncio.Event()

    async def resume():
        await lead(paths.client)
        promoted.set()

    async with supervised(place, resume, problems.append, problems.append) as paths:
        await asyncio.wait_for(promoted.wait(), 60)
        with Client(place.socket) as client:
            yield client, problems


async def test_a_client_waits_for_a_stalled_disk_and_gets_no_error(disk, served):
    client, problems = served
    with frozen(disk):
        write = asyncio.create_task(asyncio.to_thread(client.write, 0, b"x" * 4096))
        done, _ = await asyncio.wait([write], timeout=2 * FROZEN_AFTER)
        assert not done
    assert await write == 0
    assert await asyncio.to_thread(client.flush) == 0
    assert not problems


@pytest.fixture
def short_limit(monkeypatch):
    monkeypatch.setattr(supervisor, "BUSY_LIMIT", 4.0)


async def test_a_disk_that_stays_stalled_is_reported(short_limit, disk, served):
    client, problems = served
    with frozen(disk):
        write = asyncio.create_task(asyncio.to_thread(client.write, 0, b"x" * 4096))
        await until(lambda: bool(problems), within=30, what="the stall is reported")
    assert "it hung for 4 s" in problems[0]
    assert await asyncio.gather(write, return_exceptions=True) != [0]
