"""Runs `holdfast.local.facts` as a process, here or over ssh, so no probe delays the caller."""

import asyncio
import contextlib
import sys
from asyncio.subprocess import PIPE, Process
from collections.abc import AsyncIterator, Sequence
from typing import TypeVar

import msgspec

from holdfast.errors import HoldfastError
from holdfast.local import facts
from holdfast.local.environment import clean_environment
from holdfast.local.facts import Endpoint, Facts, Plan

T = TypeVar("T")
STEP_WITHIN = facts.GATHER_WITHIN + 10.0
END_WITHIN = 2.0
_LONGEST_LINE = 1 << 20


class NotGathered(HoldfastError):
    """The process did not start, ended, or did not reply in time."""


class _Reply(msgspec.Struct):
    result: msgspec.Raw = msgspec.Raw(b"null")
    failed: tuple[str, str] | None = None
    """Problem and cure, from the program that chooses a Python at the other end of ssh."""


class Gatherer:
    """One process for one place. Every method raises NotGathered."""

    def __init__(self, process: Process, place: str, cure: str) -> None:
        self.process, self._place, self._cure = process, place, cure

    async def clock(self, within: float = STEP_WITHIN) -> float:
        """The machine's wall time."""
        return await self.ask("clock", Plan(), float, within)

    async def listen(self, plan: Plan) -> list[Endpoint]:
        """Hold the plan's ports open until the end, unless a place is installed there."""
        return await self.ask("listen", plan, list[Endpoint], STEP_WITHIN)

    async def gather(self, plan: Plan) -> Facts:
        """Everything else."""
        return await self.ask("gather", plan, Facts, STEP_WITHIN)

    async def ask(self, step: str, plan: object, kind: type[T], within: float) -> T:
        """Take a step. This also serves `holdfast.local.knocks`, which has the same protocol."""
        assert self.process.stdin
        assert self.process.stdout
        assert self.process.stderr
        try:
            async with asyncio.timeout(within):
                if not self.process.stdin.is_closing():
                    self.process.stdin.write(msgspec.json.encode([step, plan]) + b"\n")
                # A login shell may print lines of its own.
                while line := await self.process.stdout.readline():
                    if line.startswith((b'{"result"', b'{"failed"')):
                        return self._decoded(line, kind)
                said = (await self.process.stderr.read(_LONGEST_LINE)).decode(errors="replace")
        except TimeoutError:
            said = f"none within {within:.0f} s"
        except (ValueError, msgspec.DecodeError) as error:
            said = str(error)
        raise NotGathered(f"no answer: {said.strip()[-500:]}", place=self._place, cure=self._cure)

    def _decoded(self, line: bytes, kind: type[T]) -> T:
        reply = msgspec.json.decode(line, type=_Reply)
        if reply.failed:
            raise NotGathered(reply.failed[0], place=self._place, cure=reply.failed[1])
        return msgspec.json.decode(reply.result, type=kind)


@contextlib.asynccontextmanager
async def started(
    place: str, cure: str, ssh: Sequence[str] = (), source: bytes = b""
) -> AsyncIterator[Gatherer]:
    """On this machine, or by the command `ssh`, which runs the `source` that it reads first."""
    try:
        process = await asyncio.create_subprocess_exec(
            *(ssh or (sys.executable, "-I", facts.__file__)),
            stdin=PIPE,
            stdout=PIPE,
            stderr=PIPE,
            limit=_LONGEST_LINE,
            env=None if ssh else clean_environment(),
        )
    except OSError as error:
        raise NotGathered(f"no answer: {error}", place=place, cure=cure) from error
    assert process.stdin
    try:
        process.stdin.write(source)
        yield Gatherer(process, place, cure)
    finally:
        process.stdin.close()
        if not await _ends(process):
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await _ends(process)


async def _ends(process: Process) -> bool:
    """A process that waits for a dead disk outlives even SIGKILL."""
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(process.wait(), END_WITHIN)
    return process.returncode is not None
