"""`python -m tests.benchmarks.idle [--runs N] [--seconds S] [--out FOLDER]`; needs root."""

import argparse
import asyncio
import compileall
import sys
from datetime import UTC, datetime
from pathlib import Path

import holdfast
from tests.benchmarks.idle import runner
from tests.benchmarks.idle.report import page
from tests.benchmarks.idle.results import Measurement
from tests.benchmarks.machine import facts
from tests.benchmarks.recording import record
from tests.support.lab import unusable

SETTLE = 15.0
"""Seconds between a whole cluster and the first window, for the work that follows a start."""


def main() -> int:
    """0: measured; 2: nothing can be measured here; 130: interrupted."""
    parser = argparse.ArgumentParser(prog="tests.benchmarks.idle")
    parser.add_argument("--runs", type=int, default=5, help="windows, one after another (5)")
    parser.add_argument("--seconds", type=float, default=20.0, help="of each window (20)")
    parser.add_argument("--out", type=Path, default=Path("docs/benchmarks"))
    options = parser.parse_args()
    if options.runs < 1 or not options.seconds >= 1:
        parser.error("at least one run of one second")
    if reason := unusable():
        parser.error(reason)
    for folder in holdfast.__path__:  # as pip does when it installs
        compileall.compile_dir(folder, quiet=1)
    return record(_measure(options.runs, options.seconds), page, options.out / "idle")


async def _measure(windows: int, window: float) -> Measurement:
    machine = facts()
    taken = datetime.now(UTC).strftime("%Y-%m-%d %H:%M UTC")
    async with runner.clusters() as both:
        await asyncio.sleep(SETTLE)
        ours, theirs = await runner.measure(both, windows, window)
        status = runner.time_status(both[0])
    return Measurement(
        taken=taken,
        machine=machine,
        seconds=windows * window,
        bystanders=runner.BYSTANDERS,
        holdfast=ours,
        pacemaker=theirs,
        status=status,
    )


if __name__ == "__main__":
    sys.exit(main())
