"""How long a standby takes to catch up, against a plain copy of the same data."""

import os
import shutil
import statistics
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from random import Random

import msgspec

from holdfast.storage_replication.engine.ports import ResyncDone, ResyncStarted
from tests.benchmarks.volumes.copies import BLOCK, GIB, take_away, uri, when, write_back
from tests.benchmarks.volumes.loads import fio
from tests.benchmarks.volumes.servers import MIB, SETTLED_WITHIN
from tests.support.replicated import PatientVolume, Volume

FIRST, IDLE, BUSY = "first", "idle", "busy"
CASES = (FIRST, IDLE, BUSY)
COMMITS = 100
"""A second, of the client in the case BUSY."""
EMPTY_SIZE, EMPTY_PIECES = 500 * GIB, 64
"""The almost empty volume, and how many pieces of 1 MiB are spread over it."""


class Commits(msgspec.Struct, frozen=True):
    """What the client saw; a commit is a write of 4 KiB and a flush."""

    per_second: float
    p50: float
    """Milliseconds, as p99 and longest."""
    p99: float
    longest: float


class Resync(msgspec.Struct, frozen=True):
    """One catching up."""

    case: str
    cached: bool
    """Whether the data was in the page cache at the start, also for the plain copy."""
    size: int
    sent: int
    seconds: float
    plain: float
    """Seconds of a plain copy: the mean of one before and one after."""
    commits: Commits | None = None


class EmptyCopy(msgspec.Struct, frozen=True):
    """The first copy of an almost empty volume."""

    size: int
    data: int
    seconds: float
    allocated: int
    """Bytes that the new copy takes on the disk."""


def measure(folder: Path, size: int, cases: Sequence[str], caches: Sequence[bool]) -> list[Resync]:
    """One volume for each state of the cache. Raises AssertionError: a resync does not end."""
    found = []
    for cached in caches:
        with _standby_away(folder, size) as volume:
            for case in (FIRST, *(case for case in cases if case != FIRST)):
                if case != FIRST:
                    take_away(volume, "b")
                fill = f"--rw=write --bs=1m --iodepth=8 --refill_buffers --size={size}"
                fio(uri(volume), f"{fill} --end_fsync=1", SETTLED_WITHIN)
                found.append(_resync(volume, case, cached))
    return found


def empty_copy(folder: Path) -> EmptyCopy:
    """A blank standby joins a large volume that holds little. Raises AssertionError."""
    with _standby_away(folder, EMPTY_SIZE) as volume:
        with volume.client() as client:
            for piece in Random(1).sample(range(EMPTY_SIZE // MIB), EMPTY_PIECES):
                assert client.write(piece * MIB, os.urandom(MIB)) == 0
            assert client.flush() == 0
        began = _returned(volume)
        seconds = _in_sync(volume) - began
        allocated = volume.nodes["b"].file.stat().st_blocks * 512
    return EmptyCopy(EMPTY_SIZE, EMPTY_PIECES * MIB, seconds, allocated)


@contextmanager
def _standby_away(folder: Path, size: int) -> Iterator[Volume]:
    """A primary whose blank standby has never been in sync."""
    with tempfile.TemporaryDirectory(dir=folder) as scratch:
        volume = PatientVolume(Path(scratch), size=size)
        try:
            volume.start(away=("b",))
            yield volume
        finally:
            volume.stop()


def _resync(volume: Volume, case: str, cached: bool) -> Resync:
    source, files = volume.primary.file, [node.file for node in volume.nodes.values()]
    before = _plain_copy(source, cached)
    _set_cache(files, cached)
    began, ended = _returned(volume), threading.Event()
    with ThreadPoolExecutor(1) as pool:
        client = pool.submit(_commit, volume, ended) if case == BUSY else None
        try:
            seconds = _in_sync(volume) - began
        finally:
            ended.set()
    sent = volume.primary.soon(ResyncDone)[-1].bytes
    # What the client writes behind the comparison is equal before it is compared.
    assert sent >= 0.99 * volume.size, f"only {sent} bytes differed"
    plain = (before + _plain_copy(source, cached)) / 2
    commits = client.result() if client else None
    return Resync(case, cached, volume.size, sent, seconds, plain, commits)


def _returned(volume: Volume) -> float:
    """Start the standby; the time at which its resync began."""
    primary = volume.primary
    with volume.changed:
        primary.events.clear()
    volume.nodes["b"].launch()
    return when(volume, lambda: primary.happened(ResyncStarted), "the resync begins")


def _in_sync(volume: Volume) -> float:
    return when(volume, lambda: "b" in volume.record.in_sync, "the resync ends")


def _set_cache(files: list[Path], cached: bool) -> None:
    write_back(*files, forget=not cached)
    for file in files if cached else ():
        with file.open("rb", buffering=0) as opened:
            # Read-ahead would leave large folios, which a data path never makes.
            os.posix_fadvise(opened.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
            while opened.read(MIB):
                pass


def _plain_copy(source: Path, cached: bool) -> float:
    _set_cache([source], cached)
    target = source.with_name("plain-copy")
    began = time.monotonic()
    shutil.copyfile(source, target)
    write_back(target)
    seconds = time.monotonic() - began
    target.unlink()
    return seconds


def _commit(volume: Volume, ended: threading.Event) -> Commits:
    """Commit on a fixed schedule until the resync has ended; a late commit is made at once."""
    random, taken, began = Random(2), list[float](), time.monotonic()
    with volume.client() as client:
        while not taken or not ended.wait(began + len(taken) / COMMITS - time.monotonic()):
            offset, start = random.randrange(volume.size // BLOCK) * BLOCK, time.monotonic()
            assert client.write(offset, os.urandom(BLOCK)) == client.flush() == 0
            taken.append(1000 * (time.monotonic() - start))
    rate = len(taken) / (time.monotonic() - began)
    taken.sort()
    return Commits(rate, statistics.median(taken), taken[len(taken) * 99 // 100], taken[-1])
