"""The command check: a program exits with 0 within its deadline.

It runs in a process group of its own, which is killed whole when the program ends, hangs or is no
longer wanted; only a grandchild that leaves the group escapes. It stays in the host's session, by
which a host that is simulated on a shared machine is fenced. The group is killed while its leader
is still unreaped, so its number cannot belong to anybody else.
"""

import asyncio
import contextlib
import os
import signal
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass

from holdfast import clock
from holdfast.checks.result import CheckResult, inconclusive, printable
from holdfast.config.model import CommandCheck, ProcessResource, Resource
from holdfast.kinds.process.section import filled
from holdfast.kinds.program import ProgramSection
from holdfast.local import pidfds
from holdfast.local.environment import of_resource
from holdfast.structs import replace

KILL_GRACE = 1.0
LAST_GRACE = 0.1
"""Seconds for which a caller who cannot wait any more is held up: a kill takes milliseconds."""
MAX_OUTPUT = 4096
MAX_COLLECTED = 1024 * 1024
# The shell only replaces itself. It is there because executing a file on storage that hangs would
# otherwise hang the caller, who waits until the execution succeeded or failed.
_LAUNCH = ["/bin/sh", "-c", 'exec "$@"', "check"]
# A NUL byte in the output shows that a wrapper has done its part, and the program's turn has come.
_AFTER_WRAPPER = ["/bin/sh", "-c", r'printf "\000"; exec "$@"', "check"]
_NOT_EXECUTED = (126, 127)
"""Exit codes of a shell for a program that cannot be executed, or is not there."""
_stuck: dict[tuple[str, ...], "_Program"] = {}
"""Programs that a kill did not end (they wait in the kernel): not started again meanwhile."""


async def run(
    check: CommandCheck,
    environment: dict[str, str] | None = None,
    wrapper: Sequence[str] = (),
    *,
    output: bytearray | None = None,
) -> CheckResult:
    """Run the program once, with our own environment if none is given.

    `wrapper` sets the user and executes the program. If it fails or hangs, the result is unknown.
    `output` collects the first MAX_COLLECTED bytes that the program writes.
    """
    # Resources share a command when only their environments differ, as those of OCF do.
    key = (*check.command, *wrapper, *map("=".join, sorted((environment or {}).items())))
    words = [*wrapper, *_AFTER_WRAPPER, *check.command] if wrapper else check.command
    for other, earlier in list(_stuck.items()):
        if earlier.reap():
            _stuck.pop(other, None)
    if (stuck := _stuck.get(key)) is not None:
        reason = f"the previous run (pid {stuck.pid}) cannot be killed: it hangs in the kernel"
        unknown = bool(wrapper) and not stuck.begun
        return CheckResult(ok=False, reason=reason, unknown=unknown, slow=not unknown)
    started = clock.monotonic()
    try:
        program = _Program(words, environment, output)
    except (OSError, ValueError) as error:
        return inconclusive(f"the program cannot be started: {error}")
    try:
        async with asyncio.timeout(check.deadline):
            await program.ended.wait()
        in_time = True
    except TimeoutError:
        in_time = False
    finally:
        try:
            await program.finish()
        finally:
            if not program.reap():
                _stuck[key] = program
    if wrapper and not program.begun:
        why = program.last_line() if in_time else "the directory of users does not answer"
        return inconclusive(f"the program cannot be run as the resource's user: {why}")
    if not in_time:
        reason = f"did not end within {check.deadline:g} s; killed"
        return CheckResult(ok=False, reason=reason, slow=True)
    return _result(program, clock.monotonic() - started)


def judged(result: CheckResult) -> CheckResult:
    """The result of a configured check: a program that was not executed tells nothing."""
    if result.measurements.get("exit_code") not in _NOT_EXECUTED:
        return result
    found = inconclusive(
        f"the check cannot be run ({result.reason}): install or correct its program"
    )
    return replace(found, measurements=result.measurements)


def _result(program: "_Program", took: float) -> CheckResult:
    code = program.returncode
    how = f"exit {code}" if code >= 0 else f"killed by signal {-code}"
    last_line = program.last_line()
    return CheckResult(
        ok=code == 0,
        reason=printable(f"{how}: {last_line}" if last_line else how),
        measurements={"exit_code": float(code), "run_seconds": took},
    )


class _Program:
    """One run of the program: its pidfd, and the last of its output."""

    def __init__(
        self, command: list[str], environment: dict[str, str] | None, output: bytearray | None
    ) -> None:
        self._process = subprocess.Popen(
            [*_LAUNCH, *command],
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            process_group=0,
        )
        self.pid = self._process.pid
        self.ended = asyncio.Event()
        self.begun = False
        self._tail, self._output = bytearray(), output
        self._loop = asyncio.get_running_loop()
        assert self._process.stdout is not None
        self._pipe = self._process.stdout
        os.set_blocking(self._pipe.fileno(), False)
        try:
            self._pidfd = pidfds.of(self.pid)
        except OSError:
            self._process.kill()
            self._process.communicate()
            raise
        self._loop.add_reader(self._pidfd, self._on_end)
        self._loop.add_reader(self._pipe.fileno(), self._on_output)

    @property
    def returncode(self) -> int:
        """Exit code, or the negated signal. Only after `finish`."""
        assert self._process.returncode is not None
        return self._process.returncode

    async def finish(self) -> None:
        """Kill the group, and give the leader KILL_GRACE to die."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.pid, signal.SIGKILL)
        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(KILL_GRACE):
                    await self.ended.wait()
        except asyncio.CancelledError:  # nobody waits any more, and the loop may close next
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._process.wait(LAST_GRACE)
            raise
        finally:
            self._close()

    def _close(self) -> None:
        self._on_output()
        self._loop.remove_reader(self._pipe.fileno())
        self._loop.remove_reader(self._pidfd)
        self._pipe.close()
        os.close(self._pidfd)

    def reap(self) -> bool:
        """Whether the leader is dead and reaped."""
        return self._process.poll() is not None

    def last_line(self) -> str:
        """The last line of output that is not blank."""
        lines = bytes(self._tail).decode("utf-8", "replace").split("\n")
        return next((line.strip() for line in reversed(lines) if line.strip()), "")

    def _on_end(self) -> None:
        self._loop.remove_reader(self._pidfd)
        self.ended.set()

    def _on_output(self) -> None:
        try:
            data = os.read(self._pipe.fileno(), 65_536)
        except BlockingIOError:
            return
        if not data:
            self._loop.remove_reader(self._pipe.fileno())
        if self._output is not None:
            self._output += data[: MAX_COLLECTED - len(self._output)]
        self.begun |= b"\0" in data
        self._tail = (self._tail + data.replace(b"\0", b""))[-MAX_OUTPUT:]


@dataclass(frozen=True, slots=True)
class Setting:
    """`wrapper`: the words before a command that make it run as the resource's user."""

    environment: dict[str, str]
    wrapper: Sequence[str] = ()

    @classmethod
    def of(cls, config: Resource, group: str, resource: str, epoch: int, node: str) -> "Setting":
        """For one start of a resource. Its `limits` are sized for the service, and do not apply."""
        environment = of_resource(group, resource, epoch, node)
        if not isinstance(config, ProgramSection):
            return cls(environment)
        own = config.environment
        if isinstance(config, ProcessResource):
            own = {name: filled(value, group, epoch, node) for name, value in own.items()}
        return cls(environment | own, replace(config, limits={}, environment=own).wrapped([]))
