"""`python -m tests.benchmarks.failover`; needs root. `--help` has the options."""

import argparse
import asyncio
import sys
from datetime import UTC, datetime
from pathlib import Path

import msgspec

from holdfast.clock import monotonic
from tests.benchmarks.failover.contestants import CONTESTANTS
from tests.benchmarks.failover.interruption import INTERRUPTED, interruptible
from tests.benchmarks.failover.plot import plot
from tests.benchmarks.failover.pool import measure_all, worker
from tests.benchmarks.failover.report import page
from tests.benchmarks.failover.results import Measurement, Result, parted
from tests.benchmarks.machine import facts
from tests.support.lab import unusable

DATA, PAGE, PLOT = "failover.json", "failover.md", "failover.svg"


def main() -> int:
    """0: all was measured; 1: not all; 2: nothing can be measured here; 130: interrupted."""
    parser = argparse.ArgumentParser(prog="tests.benchmarks.failover")
    parser.add_argument("--runs", type=int, default=20, help="faults of each kind (20)")
    parser.add_argument("--only", default="", help=f"some of {','.join(CONTESTANTS)}")
    parser.add_argument("--at-once", type=int, default=2, help="clusters on this machine (2)")
    parser.add_argument("--out", type=Path, default=Path("docs/benchmarks"))
    parser.add_argument("--resume", action="store_true", help="only those that failed in --out")
    options = parser.parse_args()
    names = [name for name in options.only.split(",") if name] or list(CONTESTANTS)
    if unknown := set(names) - set(CONTESTANTS):
        parser.error(f"there is no {', '.join(sorted(unknown))}: {', '.join(CONTESTANTS)}")
    earlier = None
    if (options.out / DATA).exists():
        earlier = msgspec.json.decode((options.out / DATA).read_bytes(), type=Measurement)
    if options.resume:
        if earlier is None:
            parser.error(f"there is no {options.out / DATA} to resume")
        names = [one.name for one in earlier.results if one.failure and one.name in names]
    if options.runs < 1 or options.at_once < 1:
        parser.error("at least one run, and one cluster at once")
    if reason := unusable():
        parser.error(reason)
    try:
        measurement = _all(names, options.runs, options.at_once)
    except asyncio.CancelledError:
        _say("interrupted; nothing is left of it, and nothing was written")
        return INTERRUPTED
    failed = any(one.failure for one in measurement.results)
    if earlier is not None and options.resume:
        measurement = earlier.completed(measurement)
    else:
        measurement = parted(measurement, earlier)
    options.out.mkdir(parents=True, exist_ok=True)
    (options.out / DATA).write_bytes(
        msgspec.json.format(msgspec.json.encode(measurement), indent=1) + b"\n"
    )
    (options.out / PAGE).write_text(page(measurement))
    (options.out / PLOT).write_text(plot(measurement))
    _say(f"written to {options.out}: {PAGE}, {PLOT}, {DATA}")
    return 1 if failed else 0


def _all(names: list[str], runs: int, at_once: int) -> Measurement:
    """The longest first, so that none runs alone for long at the end."""
    machine = facts()
    taken = datetime.now(UTC).isoformat(sep=" ", timespec="minutes").replace("+00:00", " UTC")
    queue = sorted(names, key=lambda name: -CONTESTANTS[name].seconds)
    alone = {name: worker(name, runs) for name in queue if CONTESTANTS[name].alone}
    others = {name: worker(name, runs) for name in queue if name not in alone}

    async def measure() -> dict[str, Result]:
        return await measure_all(alone, 1, _say) | await measure_all(others, at_once, _say)

    results = asyncio.run(interruptible(measure()))
    return Measurement(
        taken=taken,
        machine=machine,
        results=[results[name] for name in names],
        at_once=max(1, min(at_once, len(others))),
    )


_BEGAN = monotonic()


def _say(text: str) -> None:
    sys.stdout.write(f"{monotonic() - _BEGAN:6.0f} s  {text}\n")
    sys.stdout.flush()


if __name__ == "__main__":
    sys.exit(main())
