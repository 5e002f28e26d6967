"""`python -m tests.benchmarks.views [--runs N] [--seconds S] [--out FOLDER]`; needs root."""

import argparse
import os
import sys
import tempfile
from pathlib import Path

from tests.benchmarks.recording import record
from tests.benchmarks.views.report import page
from tests.benchmarks.views.runner import measure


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
    with tempfile.TemporaryDirectory(prefix="holdfast-bench-") as made:
        Path(made).chmod(0o711)
        work = measure(Path(made), options.runs, options.seconds)
        return record(work, page, options.out / "views")


if __name__ == "__main__":
    sys.exit(main())
