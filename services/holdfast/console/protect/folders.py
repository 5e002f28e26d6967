"""Runs the program of the kind `folders`, which does all that touches the data."""

import asyncio
import contextlib
import os
import signal
from collections.abc import Callable

import msgspec

from holdfast.errors import HoldfastError
from holdfast.kinds.folders.section import PROGRAM
from holdfast.kinds.folders.task import TASK, Task

LONGEST_LINE = 1 << 20
SILENT_FOR = 3600.0
"""Seconds: the program prints nothing while it lists the files, of which there may be millions."""


async def run(task: Task, *arguments: str, hear: Callable[[str], None] = lambda _: None) -> str:
    """The last line that it prints. `hear` gets each line of JSON. Raises HoldfastError."""
    process = await asyncio.create_subprocess_exec(
        *PROGRAM,
        *arguments,
        env=os.environ | {TASK: msgspec.json.encode(task).decode()},
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
        start_new_session=True,
        limit=LONGEST_LINE,
    )
    line = ""
    try:
        while process.stdout and (
            raw := await asyncio.wait_for(process.stdout.readline(), SILENT_FOR)
        ):
            line = raw.decode(errors="replace").strip()
            if line.startswith("{"):
                hear(line)
        code = await process.wait()
    except TimeoutError as error:
        problem, cure = f"no progress for {SILENT_FOR / 60:.0f} min", "see whether its disk hangs"
        raise HoldfastError(problem, place=", ".join(task.paths), cure=cure) from error
    finally:
        if process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            await process.wait()
    if code:
        problem = line if code > 0 else "the copy was killed"
        cure = "correct that, and run the same command again"
        if "No space" in problem:
            cure = f"raise the volume's `size` with `holdfast config edit`, or make room; {cure}"
        raise HoldfastError(problem, place=", ".join(task.paths), cure=cure)
    return line
