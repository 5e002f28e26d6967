"""`python -m tests.benchmarks.volumes [--only PART,...] [--out FOLDER] ...`; needs fio."""

import argparse
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from pathlib import Path

import msgspec
from msgspec.structs import replace

from holdfast.clock import monotonic
from tests.benchmarks.machine import facts, others_seconds
from tests.benchmarks.volumes import failover, memory, resync, writes
from tests.benchmarks.volumes.copies import EXTENT, GIB, in_memory
from tests.benchmarks.volumes.loads import LOADS, Result, measure
from tests.benchmarks.volumes.report import Measurement, page
from tests.benchmarks.volumes.servers import NAMES, Files, serving

FAILED = (OSError, EOFError, RuntimeError, AssertionError, subprocess.SubprocessError)
"""Of one part or server: the others are measured all the same."""
PARTS = ("writes", "resync", "empty", "failover", "loads", "memory")
CACHES = ("cold", "warm")
LOAD_SECONDS = 1.0


def main() -> int:
    """0: all was measured; 1: not all."""
    given = _arguments()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # whatever runs is ended, too
    given.out.mkdir(parents=True, exist_ok=True)
    stored = given.out / "volumes.json"
    if given.resume:
        run = msgspec.json.decode(stored.read_bytes(), type=Measurement)
    else:
        run = Measurement(
            time=_now(), machine=facts(), seconds=given.seconds, load_seconds=LOAD_SECONDS
        )
    for part in given.only:
        began, before = monotonic(), others_seconds()
        redone = (part, *NAMES) if part == "loads" else (part,)
        run = replace(
            run,
            failures={name: why for name, why in run.failures.items() if name not in redone},
            resumed={**run.resumed, part: _now()} if given.resume else {},
        )
        try:
            run = _measured(run, part, given)
        except FAILED as error:
            run = replace(run, failures={**run.failures, part: _why(error)})
        seconds = monotonic() - began
        cores = round(max(0.0, others_seconds() - before) / seconds, 2)
        run = replace(run, others={**run.others, part: cores})
        _say(f"{part}: {seconds:.0f} s, while other programs used {cores} cores")
        # After each part: an interrupted run keeps what it has measured.
        stored.write_bytes(msgspec.json.format(msgspec.json.encode(run), indent=1) + b"\n")
        (given.out / "volumes.md").write_text(page(run))
    _say(page(run))
    return 1 if run.failures else 0


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.volumes")
    add = parser.add_argument
    add("--only", type=_some(PARTS), default=PARTS, help=f"of {','.join(PARTS)}")
    add("--resume", action="store_true", help="keep the other parts of the page in --out")
    add("--runs", type=int, default=3, help="writes: rounds; the median counts (3)")
    add("--seconds", type=float, default=1.5, help="writes: of each turn (1.5)")
    add("--areas", type=_sizes, default="0.5,20,500", help="writes: GiB (0.5,20,500)")
    add("--size", type=_size, default="2", help="resync: GiB (2)")
    add("--cases", type=_some(resync.CASES), default=resync.CASES, help="resync: first,idle,busy")
    add("--cache", type=_some(CACHES), default=["cold"], help="resync: cold,warm (cold)")
    add("--folder", type=Path, default="/var/tmp", help="on which disk (/var/tmp)")
    add("--out", type=Path, default=Path("docs/benchmarks"))
    given = parser.parse_args()
    if not given.folder.is_dir() or in_memory(given.folder):
        parser.error(f"{given.folder} is not a folder on a disk: name one with --folder")
    if given.resume and not (given.out / "volumes.json").is_file():
        parser.error(f"{given.out} has no volumes.json to resume: leave out --resume")
    return given


def _some(known: Sequence[str]) -> Callable[[str], list[str]]:
    def chosen(text: str) -> list[str]:
        if not set(text.split(",")) <= set(known):
            raise argparse.ArgumentTypeError(f"choose from {','.join(known)}")
        return text.split(",")

    return chosen


def _size(gib: str) -> int:
    """Bytes, in whole extents."""
    return max(1, round(float(gib) * GIB / EXTENT)) * EXTENT


def _sizes(text: str) -> list[int]:
    return sorted(map(_size, text.split(",")))


def _measured(run: Measurement, part: str, given: argparse.Namespace) -> Measurement:
    folder = given.folder
    match part:
        case "writes":
            turns = writes.measure(folder, given.areas, given.runs, given.seconds)
            return replace(run, turns=turns, seconds=given.seconds)
        case "resync":
            caches = [cache == "warm" for cache in given.cache]
            return replace(run, resyncs=resync.measure(folder, given.size, given.cases, caches))
        case "empty":
            return replace(run, empty=resync.empty_copy(folder))
        case "failover":
            areas = (GIB // 2, 20 * GIB)
            found = [failover.measure(folder, area, copies) for copies in (2, 3) for area in areas]
            return replace(run, failovers=found)
        case "memory":
            return replace(run, memory=memory.measure(folder))
    with tempfile.TemporaryDirectory(dir=folder) as scratch:
        return _loads(run, Files(Path(scratch)))


def _loads(run: Measurement, files: Files) -> Measurement:
    found: dict[str, dict[str, Result]] = {load: {} for load in LOADS}
    failures = dict(run.failures)
    for name in NAMES:
        began = monotonic()
        try:
            for load, result in _one(name, files, run.load_seconds):
                found[load][name] = result
        except FAILED as error:
            failures[name] = _why(error)
        _say(f"loads, {name}: {monotonic() - began:.0f} s {failures.get(name, '')}")
    return replace(run, results=found, failures=failures)


def _one(name: str, files: Files, seconds: float) -> list[tuple[str, Result]]:
    results = []
    with serving(name, files) as served:
        for load in LOADS:
            # Else the first flush of one pays for what the others wrote: most for who wrote most.
            files.settle()
            results.append((load, measure(served, load, seconds)))
    return results


def _now() -> str:
    return datetime.now(UTC).strftime("%Y-%m-%d %H:%M UTC")


def _why(error: BaseException) -> str:
    return f"{type(error).__name__}: {error}"[:300]


def _say(text: str) -> None:
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


if __name__ == "__main__":
    sys.exit(main())
