"""Random 4 KiB writes at depth 1 over small and large areas, beside qemu's quorum."""

import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

import msgspec

from tests.benchmarks.volumes.copies import sparse, uri, write_back
from tests.benchmarks.volumes.loads import fio, lasting
from tests.benchmarks.volumes.servers import QUORUM, SETTLED_WITHIN, SYNC, doubled

COLD, UNIFORM, SKEWED = "uniform, cold", "uniform", "skewed"
ZIPF = 0.99
WARM_UP = 40_000
"""Uniform writes before the rounds."""
_SPREAD = {COLD: "random", UNIFORM: "random", SKEWED: f"zipf:{ZIPF}"}


class Turn(msgspec.Struct, frozen=True):
    """One run of fio."""

    server: str
    area: int
    """Bytes: the size of the volume, all of which is written to."""
    pattern: str
    per_second: float


class _Target(msgspec.Struct, frozen=True):
    server: str
    area: int
    uri: str
    files: list[Path]


def measure(folder: Path, areas: Sequence[int], rounds: int, seconds: float) -> list[Turn]:
    """Each area is a sparse volume of its own; the volumes of one server take turns."""
    turns = []
    for server in (_holdfast, _quorum):
        with ExitStack() as stack:
            targets = [stack.enter_context(server(folder, area)) for area in areas]
            turns += [_turn(target, COLD, seconds) for target in targets]
            for target in targets:
                if target.server == SYNC:
                    _warm_up(target)
            for _ in range(rounds):
                for target in targets:
                    turns += [_turn(target, pattern, seconds) for pattern in (UNIFORM, SKEWED)]
    return turns


def _warm_up(target: _Target) -> None:
    fio(
        target.uri,
        f"--rw=randwrite --bs=4k --iodepth=32 --norandommap --size={target.area} "
        f"--number_ios={WARM_UP}",
        SETTLED_WITHIN,
    )
    write_back(*target.files)


def _turn(target: _Target, pattern: str, seconds: float) -> Turn:
    job = fio(
        target.uri,
        f"--rw=randwrite --bs=4k --iodepth=1 --norandommap --size={target.area} "
        f"--random_distribution={_SPREAD[pattern]} {lasting(seconds)}",
        seconds,
    )
    write_back(*target.files)  # or the next turn pays for these writes
    return Turn(target.server, target.area, pattern, job["write"]["iops"])


@contextmanager
def _holdfast(folder: Path, area: int) -> Iterator[_Target]:
    with sparse(folder, area) as volume:
        yield _Target(SYNC, area, uri(volume), [node.file for node in volume.nodes.values()])


@contextmanager
def _quorum(folder: Path, area: int) -> Iterator[_Target]:
    with tempfile.TemporaryDirectory(dir=folder) as scratch:
        first, second = Path(scratch, "first.raw"), Path(scratch, "second.raw")
        for file in (first, second):
            with file.open("wb") as made:
                made.truncate(area)
        with doubled(QUORUM, first, second, Path(scratch)) as served:
            yield _Target(QUORUM, area, served.uri, [first, second])
