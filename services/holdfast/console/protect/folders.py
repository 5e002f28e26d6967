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
        while process.stdout and (raw := await process.stdout.readline()):
            line = raw.decode(errors="replace").strip()
            if line.startswith("{"):
                hear(line)
        code = await process.wait()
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
