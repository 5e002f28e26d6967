"""Large writers leave a reserve on the disk that holds votes and leases."""

import os
import sys
from pathlib import Path

import pytest

from holdfast.local.disk_reserve import require, require_near_state, room

MIB = 2**20


def disk_of(size: int, available: int) -> os.statvfs_result:
    """A file system on which root may use more than other users."""
    blocks, free = size // 4096, available // 4096
    return os.statvfs_result((MIB, 4096, blocks, blocks, free, 0, 0, 0, 0, 255))


@pytest.mark.parametrize(
    ("size", "available", "expected"),
    [(300, 300, 268), (2000, 500, 400), (100_000, 5000, 3976), (2000, 99, 0)],
)
def test_the_reserve_is_a_bounded_share(
    monkeypatch: pytest.MonkeyPatch, size: int, available: int, expected: int
) -> None:
    monkeypatch.setattr(os, "statvfs", lambda _: disk_of(size * MIB, available * MIB))
    assert room("/") == expected * MIB


def test_a_file_system_without_a_size_sets_no_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "statvfs", lambda _: disk_of(0, 0))
    assert room("/") == sys.maxsize


def test_a_path_and_an_open_file_are_accepted(tmp_path: Path) -> None:
    with (tmp_path / "file").open("wb") as file:
        assert room(file.fileno()) > 0
    assert room(tmp_path) > 0
    with pytest.raises(FileNotFoundError):
        room(tmp_path / "missing")


def test_a_write_into_the_reserve_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "statvfs", lambda _: disk_of(2000 * MIB, 500 * MIB))
    require(Path("/"), 400 * MIB)
    with pytest.raises(OSError, match="reserve"):
        require(Path("/"), 400 * MIB + 1)


def test_an_operators_file_may_fill_a_disk_without_a_state_folder(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(os, "statvfs", lambda _: disk_of(2000 * MIB, 99 * MIB))
    monkeypatch.setenv("HOLDFAST_STATE", str(tmp_path))
    require_near_state(Path("/proc"), 1)
    with pytest.raises(OSError, match="reserve"):
        require_near_state(tmp_path.parent, 1)
