"""Recovery's end of a sandbox: starts its builder, and sends requests to the runner inside."""

import asyncio
import contextlib
import os
import subprocess
import sys
from collections.abc import Callable

import msgspec

from holdfast.local.environment import clean_environment
from holdfast.local.stopping import end
from holdfast.parsing.text import printable
from holdfast.recovery.rehearsal.plan import Cannot, Plan, Reply, Request

PROGRAM = (sys.executable, "-I", "-m", "holdfast.recovery.rehearsal")
GRACE = 15.0
"""Seconds that a reply may take beyond its request's limit."""
_LONGEST_LINE = 4 << 20


class Sandbox:
    """Its processes end when this object's pipe is closed, also by the end of recovery."""

    def __init__(self) -> None:
        self._process: asyncio.subprocess.Process | None = None
        self._reading: asyncio.Task[None] | None = None
        self._errors = b""
        self._killed = False

    async def build(
        self, launcher: list[str], plan: Plan, within: float, progress: Callable[[str], None]
    ) -> Reply:
        """The builder's last reply. Raises Cannot, OSError."""
        self._process = await asyncio.create_subprocess_exec(
            *launcher,
            *PROGRAM,
            "build",
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env=clean_environment(),
            cwd=os.sep,
            process_group=0,
            limit=_LONGEST_LINE,
        )
        self._reading = asyncio.create_task(self._read_errors(self._process))
        if self._killed:
            self.kill()
        self._send(plan)
        while (reply := await self._receive(0, within)).step:
            progress(reply.step)
        return reply

    async def ask(self, request: Request) -> Reply:
        """Raises Cannot if the sandbox has ended, or hangs."""
        self._send(request)
        return await self._receive(request.number, request.within + GRACE)

    def kill(self) -> None:
        """End the builder, which may not have reached its control group yet."""
        self._killed = True
        if self._process is not None and self._process.stdin is not None:
            self._process.stdin.close()
            with contextlib.suppress(ProcessLookupError):
                self._process.kill()

    async def ended(self, within: float) -> bool:
        """Whether the builder is gone in that time."""
        if self._process is None or self._reading is None:
            return True
        await asyncio.wait({self._reading}, timeout=within)
        if self._process.returncode is not None:
            await end(self._reading)
        return self._reading.done()

    def _send(self, message: Plan | Request) -> None:
        assert self._process is not None
        assert self._process.stdin is not None
        if not self._killed:
            self._process.stdin.write(msgspec.json.encode(message) + b"\n")

    async def _receive(self, number: int, within: float) -> Reply:
        """Replies to requests that were given up are skipped."""
        assert self._process is not None
        assert self._process.stdout is not None
        try:
            async with asyncio.timeout(within):
                while line := await self._process.stdout.readline():
                    if (reply := msgspec.json.decode(line, type=Reply)).number == number:
                        return reply
        except TimeoutError:
            cure = "try again when the node is less busy"
            raise Cannot(f"the sandbox did not answer within {within:.0f} s", cure) from None
        await self.ended(1.0)
        last = self._errors.decode(errors="replace").strip().rpartition("\n")[2]
        raise Cannot("the sandbox has ended", "try again", printable(last))

    async def _read_errors(self, process: asyncio.subprocess.Process) -> None:
        assert process.stderr is not None
        while more := await process.stderr.read(4096):
            self._errors = (self._errors + more)[-4096:]
        await process.wait()
