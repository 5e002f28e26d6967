"""Runs functions, called steps, in another process of Holdfast, here or at the other end of ssh.

Each line of that process's standard input names a step and its arguments, and gets one line in
reply. The process runs only the steps that it lists, and both ends check the annotated types.
"""

import asyncio
import contextlib
import inspect
import json  # unlike msgspec's encoder, it carries the undecodable bytes of a file's text
import sys
from asyncio.subprocess import PIPE, Process
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from typing import Any, get_type_hints

import msgspec

from holdfast.errors import HoldfastError

NoReply = Callable[[str], HoldfastError]
"""Makes the error for a process that did not start, ended or is late, from the reason."""
END_WITHIN = 2.0
_LONGEST_LINE, _LONGEST_COMPLAINT = 64 << 20, 1000
_THIS_MACHINE = "this machine"
_OTHER_VERSION = "use the command of the version that runs there, or name this version's archive"


class Failed(HoldfastError):
    """A step has failed. Its caller knows the name of the machine."""

    def __init__(self, problem: str, cure: str) -> None:
        super().__init__(problem, place=_THIS_MACHINE, cure=cure)

    def at(self, place: str) -> HoldfastError:
        """Return the same error for a named place."""
        return HoldfastError(self.problem, place=place, cure=self.cure)


def serve(
    steps: Iterable[Callable[..., object]],
    around: Callable[[], contextlib.AbstractContextManager[None]] = contextlib.nullcontext,
) -> None:
    """Answer the requests on standard input until it ends. Each step runs inside `around`."""
    listed = {_name_of(step): step for step in steps}
    while line := sys.stdin.readline():
        reply: dict[str, object]
        try:
            step, arguments = _decode_request(line, listed)
            with around():
                reply = {"result": msgspec.to_builtins(step(**arguments))}
        except HoldfastError as error:
            where = "" if error.place == _THIS_MACHINE else f"{error.place}: "
            reply = {"failed": [where + error.problem, error.cure]}
        sys.stdout.write(f"\n{json.dumps(reply)}\n")
        sys.stdout.flush()


def _name_of(step: Callable[..., object]) -> str:
    """Return the full name of a step, also in a module that runs as `__main__`."""
    module = sys.modules[step.__module__].__spec__
    return f"{module.name if module else step.__module__}.{step.__name__}"


def _decode_request(
    line: str, listed: Mapping[str, Callable[..., object]]
) -> tuple[Callable[..., object], dict[str, object]]:
    try:
        name, given = msgspec.convert(json.loads(line), tuple[str, dict[str, Any]])
        if (step := listed.get(name)) is None:
            raise Failed(f"has no step {name}", _OTHER_VERSION)
        inspect.signature(step).bind(**given)
        types = get_type_hints(step)
        return step, {key: msgspec.convert(value, types[key]) for key, value in given.items()}
    except (ValueError, TypeError, msgspec.ValidationError) as error:
        raise Failed(f"does not understand the request: {error}", _OTHER_VERSION) from error


class Runner:
    """The caller's end of a process that runs `serve`."""

    def __init__(self, process: Process, place: str, no_reply: NoReply) -> None:
        self.process, self._place, self._no_reply = process, place, no_reply
        self.complaint = asyncio.create_task(self._read_complaint())

    async def run[**P, R](
        self, within: float, step: Callable[P, R], /, *args: P.args, **kwargs: P.kwargs
    ) -> R:
        """Run a step, and wait so many seconds for its result. Raises HoldfastError."""
        stdin, stdout = self.process.stdin, self.process.stdout
        assert stdin
        assert stdout
        arguments = inspect.signature(step).bind(*args, **kwargs).arguments
        request = json.dumps([_name_of(step), msgspec.to_builtins(arguments)])
        try:
            async with asyncio.timeout(within):
                if not stdin.is_closing():
                    stdin.write(f"{request}\n".encode())
                # A login shell may print lines of its own.
                while line := await stdout.readline():
                    if line.startswith((b'{"result"', b'{"failed"')):
                        return self._decode_reply(line, step)
                reason = await asyncio.shield(self.complaint)
        except TimeoutError:
            reason = f"none within {within:.0f} s"
        except (ValueError, msgspec.ValidationError) as error:
            reason = str(error)
        raise self._no_reply(reason)

    def _decode_reply[R](self, line: bytes, step: Callable[..., R]) -> R:
        reply = json.loads(line)
        if "failed" in reply:
            problem, cure = msgspec.convert(reply["failed"], tuple[str, str])
            raise HoldfastError(problem, place=self._place, cure=cure)
        result: R = msgspec.convert(reply["result"], get_type_hints(step)["return"])
        return result

    async def _read_complaint(self) -> str:
        assert self.process.stderr
        end = b""
        while piece := await self.process.stderr.read(1 << 16):
            end = (end + piece)[-_LONGEST_COMPLAINT:]
        return end.decode(errors="replace").strip()


@contextlib.asynccontextmanager
async def started(
    argv: Sequence[str], place: str, no_reply: NoReply, environment: Mapping[str, str] | None = None
) -> AsyncIterator[Runner]:
    """Start a command that runs `serve` for a place. Raises HoldfastError."""
    try:
        process = await asyncio.create_subprocess_exec(
            *argv, stdin=PIPE, stdout=PIPE, stderr=PIPE, limit=_LONGEST_LINE, env=environment
        )
    except OSError as error:
        raise no_reply(str(error)) from error
    assert process.stdin
    runner = Runner(process, place, no_reply)
    try:
        yield runner
    finally:
        runner.complaint.cancel()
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
