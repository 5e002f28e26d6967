"""What must be written is written though others filled the disk."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

from holdfast.channels.base import SendFailed
from holdfast.channels.log import LogChannel
from holdfast.local import disk_reserve
from holdfast.outbox.spool import SEGMENT_BYTES, SpoolFull
from holdfast.outbox.spool_reader import open_spool
from holdfast.recovery.core.state import ResourceState, blank
from holdfast.recovery.shell.journal import Journal
from holdfast.structs import replace
from tests.unit.shared.test_spool import append


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Path]:
    """A small file system of its own."""
    if os.geteuid() != 0:
        pytest.skip("needs root: it is mounted")
    mount = ["mount", "-t", "tmpfs", "-o", "size=32m", "tmpfs", str(tmp_path)]
    subprocess.run(mount, check=True, timeout=20)
    yield tmp_path
    subprocess.run(["umount", "--lazy", str(tmp_path)], check=True, timeout=20)


def fill(folder: Path) -> None:
    """Until there is no room for one byte more."""
    with (folder / "ballast").open("wb", buffering=0) as file:
        block = bytes(65_536)
        while block:
            try:
                file.write(block)
            except OSError:
                block = block[: len(block) // 2]


def test_the_journal_is_written_as_often_as_need_be(disk: Path) -> None:
    journal = Journal(disk)
    state = blank("web", ("server",))
    journal.store(state)
    fill(disk)
    for epoch in range(50):
        known = ResourceState(token="t" * (epoch * 10), starts=epoch)
        state = replace(state, epoch=epoch, resources={"server": known})
        journal.store(state)
        assert journal.load("web") == state
    with pytest.raises(OSError, match="No space"):
        (disk / "other").write_bytes(b"x" * 10_000)


def test_events_are_recorded_for_a_while(disk: Path) -> None:
    spool, _ = open_spool(disk / "spool")
    append(spool, 1)
    fill(disk)
    append(spool, SEGMENT_BYTES // 40_000, size=40_000)
    with pytest.raises(SpoolFull):
        append(spool, 2 * SEGMENT_BYTES // 40_000, size=40_000)
    (disk / "ballast").unlink()
    append(spool, 2 * SEGMENT_BYTES // 40_000, size=40_000)
    again, aside = open_spool(disk / "spool")
    assert (again.depth, aside) == (spool.depth, [])


def test_a_backlog_of_events_leaves_half_of_the_reserve(disk: Path) -> None:
    spool, _ = open_spool(disk / "spool")
    with pytest.raises(SpoolFull, match="free space"):
        append(spool, 32 * SEGMENT_BYTES // 40_000, size=40_000)
    assert shutil.disk_usage(disk).free >= disk_reserve.MIN_RESERVE // 2
    spool.acknowledge(spool.head)
    append(spool, 2, size=40_000)


def test_events_that_are_published_are_recorded_within_the_reserve(disk: Path) -> None:
    (disk / "ballast").write_bytes(bytes(24 * SEGMENT_BYTES))
    spool, _ = open_spool(disk / "spool")
    for _ in range(16):
        append(spool, SEGMENT_BYTES // 80_000, size=40_000)
        spool.sync()
        spool.acknowledge(spool.head)


async def test_a_log_channel_leaves_the_reserve(
    disk: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (event,) = append(open_spool(disk / "spool")[0], 1)
    log = LogChannel(path=str(disk / "log")).open(disk)
    await log.send(event)
    monkeypatch.setenv("HOLDFAST_STATE", str(disk))
    with pytest.raises(SendFailed, match="reserve"):
        await log.send(event)
    assert len((disk / "log").read_bytes().splitlines()) == 1


def test_where_files_cannot_change_places_the_room_is_taken_anew(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(disk_reserve, "_exchange", lambda *_: False)
    for number in range(3):
        disk_reserve.store_json(tmp_path / "a.json", msgspec.json.encode(number))
        assert msgspec.json.decode((tmp_path / "a.json").read_bytes()) == number
        assert (tmp_path / "a.json.new").stat().st_size == disk_reserve.LEAST
