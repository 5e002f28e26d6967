"""`python -m tests.benchmarks.views [--runs N] [--seconds S] [--out FOLDER]`; needs root."""

import argparse
import asyncio
import os
import signal
import sys
import tempfile
from pathlib import Path

import msgspec

from tests.benchmarks.views.report import Measurement, page
from tests.benchmarks.views.runner import measure

DATA, PAGE = "views.json", "views.md"
INTERRUPTED = 130


def main() -> int:
    """0: measured; 2: nothing can be measured here; 130: interrupted."""
    parser = argparse.ArgumentParser(prog="tests.benchmarks.views")
    parser.add_argument("--runs", type=int, default=5, help="pairs of windows (5)")
    parser.add_argument("--seconds", type=int, default=15, help="of each window (15)")
    parser.add_argument("--out", type=Path, default=Path("docs/benchmarks"))
    options = parser.parse_args()
    if options.runs < 1 or options.seconds < 1:
        parser.error("at least one run of one second")
    if os.geteuid() != 0:
        parser.error("only root may mount the database's volume")
    try:
        with tempfile.TemporaryDirectory(prefix="holdfast-bench-") as made:
            Path(made).chmod(0o711)
            measurement = asyncio.run(_measure(Path(made), options.runs, options.seconds))
    except (asyncio.CancelledError, KeyboardInterrupt):
        sys.stdout.write("interrupted; nothing is left of it, and nothing was written\n")
        return INTERRUPTED
    options.out.mkdir(parents=True, exist_ok=True)
    (options.out / DATA).write_bytes(
        msgspec.json.format(msgspec.json.encode(measurement), indent=1) + b"\n"
    )
    (options.out / PAGE).write_text(page(measurement))
    sys.stdout.write(f"written: {options.out / PAGE}, {options.out / DATA}\n")
    return 0


async def _measure(folder: Path, runs: int, seconds: int) -> Measurement:
    task = asyncio.current_task()
    assert task is not None
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)
    return await measure(folder, runs, seconds)


if __name__ == "__main__":
    sys.exit(main())
