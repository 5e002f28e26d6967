"""A noisy neighbour for the demonstration: a batch job that takes the ledger's processor.

It needs no root. It confines the ledger and its busy loops to one processor, so the others stay
free. It ends when its standard input closes, and each loop ends when this program does.
"""

import argparse
import contextlib
import http.client
import os
import select
import signal
import sys
import time
from pathlib import Path
from urllib.parse import urlsplit

NAME = "batch-job"
LOOPS = 32
"""The 0.1 s of work in a health check then take over 3 s, and the check's deadline is 2 s."""
LONGEST = 60
"""Seconds after which everything ends by itself."""
ANSWER_WITHIN = 20.0


def main() -> int:
    """Starve the ledger until the input closes; returns the exit code."""
    parser = argparse.ArgumentParser(prog="holdfast.ledger.neighbour", description=__doc__)
    parser.add_argument("--pid", type=int, required=True, help="the ledger's process")
    parser.add_argument("--url", required=True, help="the ledger's address")
    arguments = parser.parse_args()
    try:
        _starve(arguments.pid, arguments.url)
    except (OSError, http.client.HTTPException) as error:
        sys.stderr.write(f"neighbour: no ledger {arguments.pid} at {arguments.url}: {error}\n")
        return 1
    except KeyboardInterrupt:
        pass
    return 0


def _starve(ledger: int, url: str) -> None:
    allowed = os.sched_getaffinity(ledger)
    with contextlib.ExitStack() as undo:
        _ask_for_effort(url, LONGEST)
        undo.callback(_ask_for_effort, url, 0)
        undo.callback(_confine, ledger, allowed)
        _confine(ledger, {max(allowed)})
        loops: list[int] = []
        undo.callback(_end, loops)
        loops.extend(_busy_loop(max(allowed)) for _ in range(LOOPS))
        select.select([sys.stdin], [], [], LONGEST)


def _busy_loop(processor: int) -> int:
    parent, end = os.getpid(), time.monotonic() + LONGEST
    if pid := os.fork():
        return pid
    try:
        os.sched_setaffinity(0, {processor})
        os.setsid()  # Linux may divide a processor between sessions first
        Path("/proc/self/comm").write_text(NAME, encoding="ascii")
        while os.getppid() == parent and time.monotonic() < end:
            pass
    finally:
        os._exit(0)


def _end(loops: list[int]) -> None:
    for pid in loops:
        os.kill(pid, signal.SIGKILL)
    for pid in loops:
        os.waitpid(pid, 0)


def _confine(pid: int, processors: set[int]) -> None:
    for thread in sorted(map(int, os.listdir(f"/proc/{pid}/task"))):
        with contextlib.suppress(ProcessLookupError):
            os.sched_setaffinity(thread, processors)


def _ask_for_effort(url: str, seconds: int) -> None:
    connection = http.client.HTTPConnection(urlsplit(url).netloc, timeout=ANSWER_WITHIN)
    with contextlib.closing(connection):
        connection.request("POST", "/effort", str(seconds))
        connection.getresponse().read()


if __name__ == "__main__":
    sys.exit(main())
