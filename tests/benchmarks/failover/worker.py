"""`python -m tests.benchmarks.failover.worker NAME RUNS`: one contestant, in a process of its own.

Each line of its output is JSON: a string that tells the progress, and at last the result.
"""

import asyncio
import contextlib
import os
import sys

import msgspec

from tests.benchmarks.failover.contestants import CONTESTANTS
from tests.benchmarks.failover.interruption import INTERRUPTED, interruptible
from tests.benchmarks.failover.results import Result
from tests.benchmarks.failover.runner import measure


def main(name: str, runs: str) -> int:
    """0: there is a result, even if that of a failure."""
    try:
        _tell(asyncio.run(interruptible(measure(name, CONTESTANTS[name].make, int(runs), _tell))))
    except asyncio.CancelledError:
        return INTERRUPTED
    return 0


def _tell(what: str | Result) -> None:
    """If nobody listens any more, SIGTERM is on its way."""
    with contextlib.suppress(BrokenPipeError), open(os.dup(sys.stdout.fileno()), "wb") as output:
        output.write(msgspec.json.encode(what) + b"\n")


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
