"""What the parts of the benchmark share: real data paths on a real disk, and ways to fill them."""

import os
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.benchmarks.volumes.loads import fio
from tests.benchmarks.volumes.servers import MIB, SETTLED_WITHIN, settled
from tests.support.replicated import PatientVolume, Volume, running

GIB = 1 << 30
BLOCK = 4096
EXTENT = 4 * MIB
"""What one entry of the activity log covers."""


def in_memory(folder: Path) -> bool:
    """Whether the folder's file system has no disk. Raises CalledProcessError."""
    command = ["stat", "--file-system", "--format=%T", str(folder)]
    said = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    return said.strip() in ("tmpfs", "ramfs")


@contextmanager
def sparse(folder: Path, size: int, names: tuple[str, ...] = ("a", "b")) -> Iterator[Volume]:
    """A new volume whose copies are in sync and hold nothing but holes. `a` is the primary."""
    with tempfile.TemporaryDirectory(dir=folder) as scratch:
        volume = PatientVolume(Path(scratch), names, size=size, fresh=True)
        with running(volume):
            settled(volume)
            yield volume


def uri(volume: Volume) -> str:
    """Where fio finds the primary."""
    return f"nbd+unix:///v1?socket={volume.primary.nbd}"


def touch_extents(where: str, area: int, length: int = BLOCK) -> None:
    """Write `length` bytes to the start of each extent of the area."""
    fio(
        where,
        f"--rw=write:{EXTENT - length} --bs={length} --iodepth=32 --refill_buffers "
        f"--size={area} --io_size={area // EXTENT * length}",
        SETTLED_WITHIN,
    )


def take_away(volume: Volume, name: str) -> None:
    """Kill a member, and wait until the record is without that member."""
    volume.nodes[name].end()
    volume.until(lambda: name not in volume.record.in_sync, f"{name} is taken out")


def reached(volume: Volume, condition: Callable[[], object], within: float) -> bool:
    """Wait for the condition; False if it is still not true after `within` seconds."""
    with volume.changed:
        return bool(volume.changed.wait_for(condition, within))


def when(volume: Volume, condition: Callable[[], object], what: str) -> float:
    """The monotonic time at which the condition became true. Raises AssertionError."""
    assert reached(volume, condition, SETTLED_WITHIN), f"{what}: {volume.standing()}"
    return time.monotonic()


def write_back(*files: Path, forget: bool = False) -> None:
    """Put the files' cached writes on the disk. `forget` drops the files from the cache, too."""
    for file in files:
        with file.open("rb") as opened:
            os.fsync(opened.fileno())
            if forget:
                os.posix_fadvise(opened.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
