"""Several contestants at a time, from one queue.

Each has a process of its own: it stays in its lab's network namespace, a power cut blocks its event
loop, and its crash must not take the others' figures.
"""

import asyncio
import contextlib
import sys
from collections.abc import Mapping, Sequence

import msgspec

from tests.benchmarks.failover.results import Result
from tests.benchmarks.failover.runner import Progress

SILENT_AT_MOST = 600.0
"""Seconds; more than the deadlines between two lines of progress add up to."""
CLEANED_WITHIN = 120.0
MAX_LINE = 1 << 24


def worker(name: str, runs: int) -> list[str]:
    """The command that measures a contestant. It cleans up even if this process is killed."""
    module = "tests.benchmarks.failover.worker"
    return ["setpriv", "--pdeathsig", "TERM", sys.executable, "-m", module, name, str(runs)]


async def measure_all(
    commands: Mapping[str, Sequence[str]], at_once: int, progress: Progress
) -> dict[str, Result]:
    """A result for each name; they begin in the order given. Cancelled, it waits for their end."""
    queue = iter(commands.items())
    results: dict[str, Result] = {}

    async def take_turns() -> None:
        for name, command in queue:
            try:
                results[name] = await _measure(command, progress)
            except (OSError, EOFError, ValueError, msgspec.DecodeError) as error:
                failure = f"its process gave no result: {error!r}"
                progress(f"{name}: FAILED: {failure}")
                results[name] = Result(name=name, title=name, versions={}, runs=[], failure=failure)

    async with asyncio.TaskGroup() as group:
        for _ in range(at_once):
            group.create_task(take_turns())
    return results


async def _measure(command: Sequence[str], progress: Progress) -> Result:
    # A session of its own: Ctrl-C must not reach the programs with which it cleans up.
    process = await asyncio.create_subprocess_exec(
        *command,
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        start_new_session=True,
        limit=MAX_LINE,
    )
    assert process.stdout is not None
    try:
        while True:
            async with asyncio.timeout(SILENT_AT_MOST):
                if not (line := await process.stdout.readline()):
                    raise EOFError(f"exit code {await process.wait()}")
            told = msgspec.json.decode(line, type=str | Result)
            if isinstance(told, Result):
                return told
            progress(told)
    finally:
        await _end(process)


async def _end(process: asyncio.subprocess.Process) -> None:
    with contextlib.suppress(ProcessLookupError):
        process.terminate()
    try:
        async with asyncio.timeout(CLEANED_WITHIN):
            await process.communicate()
    except TimeoutError:
        process.kill()
        await asyncio.wait_for(process.wait(), CLEANED_WITHIN)
