"""`python -m tests.benchmarks.growth [--sizes HOSTSxGROUPS,...] [--out FOLDER]`."""

import argparse
import asyncio
import shutil
import signal
import tempfile
from datetime import UTC, datetime
from pathlib import Path

import msgspec

from tests.benchmarks.growth import report
from tests.benchmarks.growth.cluster import measure
from tests.benchmarks.machine import facts


def main():
    parser = argparse.ArgumentParser(prog="tests.benchmarks.growth")
    parser.add_argument("--runs", help="ignored: each size is measured once")
    parser.add_argument("--sizes", default="3x4,3x16,3x64,7x64,15x16,15x64")
    parser.add_argument("--out", type=Path, default=Path("docs/benchmarks"))
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    machine, points = facts(), []
    for size in options.sizes.split(","):
        folder = Path(tempfile.mkdtemp(prefix="holdfast-bench-"))
        points.append(asyncio.run(measure(folder, *map(int, size.split("x")))))
        shutil.rmtree(folder)
        print(points[-1], flush=True)  # noqa: T201
        _write(options.out, machine, points)


def _write(out, machine, points):
    """After each size, since the largest may be too much for this machine."""
    taken = f"{datetime.now(UTC):%Y-%m-%d %H:%M} UTC"
    measurement = report.Measurement(taken=taken, machine=machine, points=points)
    out.mkdir(parents=True, exist_ok=True)
    data = msgspec.json.format(msgspec.json.encode(measurement), indent=1)
    (out / "growth.json").write_bytes(data + b"\n")
    (out / "growth.md").write_text(report.page(measurement))
    (out / "growth.svg").write_text(report.plot(points))


if __name__ == "__main__":
    main()
