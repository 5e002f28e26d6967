"""Runs a program to its end, within a deadline that also holds if the program hangs in the kernel.

A program that outlives SIGKILL is left behind, and the same run is refused until it has died, so
such programs do not pile up. Children that are meant to stay are started elsewhere.
"""

import contextlib
import os
import re
import selectors
import signal
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, replace
from typing import Any, BinaryIO, cast
lazy import asyncio

from holdfast import clock
from holdfast.local import pidfds
from holdfast.local.program_logs import ProgramLog
from holdfast.parsing.text import printable

KILL_GRACE = 1.0
LAST_GRACE = 0.1
"""Seconds for which a caller who cannot wait any more is held up: a kill takes milliseconds."""
MOST_OUTPUT = 16 * 1024 * 1024
NOT_EXECUTABLE, NOT_FOUND = 126, 127
"""Exit codes of the shell that starts a program."""
_TAIL = 4096
_READ = 1024 * 1024
"""The largest buffer that a pipe can be given without privileges."""
# The shell only replaces itself. It is there because executing a file on storage that hangs would
# otherwise hang the caller, who waits until the execution succeeded or failed.
_LAUNCH = ("/bin/sh", "-c", 'exec "$@"', "sh")
_OF_THE_SHELL = re.compile(r"^sh: (line )?1: (exec: )?")
_stuck: dict[int, _Program] = {}
Turn = Callable[[], contextlib.AbstractAsyncContextManager[None]]
_turn: ContextVar[Turn] = ContextVar("turn", default=contextlib.nullcontext)


@dataclass(frozen=True, slots=True, kw_only=True)
class Ended:
    """The outcome of a run."""

    how: str
    """For people, such as `exit 3`."""
    code: int | None = None
    """The exit code, or the negated signal. None: the program was late, or was not started."""
    late: bool = False
    output: bytes = b""
    errors: bytes = b""
    """The end of standard error, or of all output if the two were merged."""
    seconds: float = 0.0

    @property
    def ok(self) -> bool:
        """Whether the program exited with 0."""
        return self.code == 0

    @property
    def text(self) -> str:
        """The output, decoded."""
        return self.output.decode(errors="replace")

    @property
    def last_line(self) -> str:
        """The last line of `errors` that is not blank. As `diagnosis`, it may hold secrets."""
        lines = self.errors.replace(b"\0", b"").decode(errors="replace").split("\n")
        line = next((line for line in reversed(lines) if line.strip()), "")
        return printable(_OF_THE_SHELL.sub("", line))

    @property
    def diagnosis(self) -> str:
        """How the program ended, with its last line.

        Use it only for Holdfast's own programs, and for fixed system tools with Holdfast's own
        arguments. What a user's program prints may hold secrets: use `explain` for that.
        """
        said = "" if self.code is None else self.last_line
        return printable(f"{self.how}: {said}" if said else self.how)

    def explain(self, log: ProgramLog | None, title: str) -> str:
        """Say how the program ended, without quoting it. The output of a failure goes to `log`."""
        if self.ok or log is None:
            return self.how
        return self.how + log.keep(f"{title}: {self.how}", self.errors)


@contextlib.contextmanager
def in_turns(turn: Turn) -> Iterator[None]:
    """Each `run` of this task, and of the tasks that it creates meanwhile, first takes a turn."""
    token = _turn.set(turn)
    try:
        yield
    finally:
        _turn.reset(token)


async def run(
    command: Sequence[str],
    within: float | None,
    environment: Mapping[str, str] | None = None,
    *,
    given: bytes = b"",
    merged: bool = True,
    most: int = MOST_OUTPUT,
    cut_off: bool = False,
    new_session: bool = False,
) -> Ended:
    """Run the program in a process group of its own, which is killed whole at the end.

    `within`: seconds; None if the caller limits the time. `environment`: None for our own.
    `given` is its standard input. `merged`: standard error is part of the output, of which the
    first `most` bytes are kept; with `cut_off`, the pipe is closed after those. Without
    `new_session` the program stays in the host's session, by which a host that is simulated on a
    shared machine is fenced.
    """
    group: dict[str, Any] = {"start_new_session": True} if new_session else {"process_group": 0}
    async with _turn.get()():
        program = _start(command, environment, given, merged, most, group)
        if isinstance(program, Ended):
            return program
        program.cut_off = cut_off
        return await _finish(program, within)


async def _finish(program: _Program, within: float | None) -> Ended:
    loop, dead = asyncio.get_running_loop(), asyncio.Event()

    def on_ready() -> None:
        if program.serve(0):
            dead.set()

    async def dies(seconds: float | None) -> bool:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await dead.wait()
        return dead.is_set()

    loop.add_reader(program.selector, on_ready)
    try:
        try:
            in_time = await dies(within)
        finally:
            program.kill(group=True)
            await dies(KILL_GRACE)
    except asyncio.CancelledError:  # nobody waits any more, and the loop may close next
        program.wait(LAST_GRACE)
        raise
    finally:
        loop.remove_reader(program.selector)
        program.close()
    return program.outcome(None if in_time else within)


def run_blocking(
    command: Sequence[str],
    within: float,
    environment: Mapping[str, str] | None = None,
    *,
    given: bytes = b"",
    merged: bool = True,
    **options: Any,
) -> Ended:
    """As `run`, without an event loop; `options` are those of `subprocess.Popen`.

    The program stays in our process group, so whoever kills that group ends the program too.
    """
    program = _start(command, environment, given, merged, MOST_OUTPUT, options)
    if isinstance(program, Ended):
        return program
    try:
        in_time = program.wait(within)
    finally:
        program.kill(group=False)
        program.wait(KILL_GRACE)
        program.close()
    return program.outcome(None if in_time else within)


def _start(
    command: Sequence[str],
    environment: Mapping[str, str] | None,
    given: bytes,
    merged: bool,
    most: int,
    options: Mapping[str, Any],
) -> _Program | Ended:
    # Resources share a command when only their environments differ, as those of OCF do.
    key = hash((*command, *sorted((environment or {}).items()), given))
    for other, earlier in list(_stuck.items()):
        if earlier.process.poll() is not None:
            _stuck.pop(other, None)
    if (stuck := _stuck.get(key)) is not None:
        pid = stuck.process.pid
        how = f"the previous run (pid {pid}) cannot be killed: it hangs in the kernel"
        return replace(stuck.outcome(0.0), how=how)
    try:
        with contextlib.ExitStack() as undo:
            selector = undo.enter_context(selectors.EpollSelector())
            process = subprocess.Popen(
                [*_LAUNCH, *command],
                env=environment,
                bufsize=0,
                stdin=subprocess.PIPE if given else subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT if merged else subprocess.PIPE,
                **options,
            )
            program = _Program(key, process, selector, given, most)
            undo.callback(program.close)
            undo.callback(process.kill)
            program.watch()
            undo.pop_all()
    except (OSError, ValueError) as error:
        return Ended(how=f"the program cannot be started: {error}")
    return program


class _Program:
    """One run: its pipes and its pidfd, behind one descriptor that is readable when any is."""

    def __init__(
        self,
        key: int,
        process: subprocess.Popen[bytes],
        selector: selectors.EpollSelector,
        given: bytes,
        most: int,
    ) -> None:
        self.process, self.selector, self.cut_off = process, selector, False
        self._key, self._given, self._most = key, memoryview(given), most
        self._pipes = [one for one in (process.stdin, process.stdout, process.stderr) if one]
        self._output, self._errors = bytearray(), b""
        self._pidfd: int | None = None
        self._dead, self._started = False, clock.monotonic()

    def watch(self) -> None:
        """Raises OSError."""
        self._pidfd = pidfds.of(self.process.pid)
        self.selector.register(self._pidfd, selectors.EVENT_READ)
        for pipe in self._pipes:
            os.set_blocking(pipe.fileno(), False)
            wanted = selectors.EVENT_WRITE if pipe is self.process.stdin else selectors.EVENT_READ
            self.selector.register(pipe, wanted)

    def serve(self, timeout: float) -> bool:
        """Write and read what is ready. Whether the program is dead, and its output read."""
        dead = self._dead
        for key, _ in self.selector.select(timeout):
            if key.fd == self._pidfd:
                self.selector.unregister(key.fd)
                self._dead = True
            else:
                self._transfer(cast(BinaryIO, key.fileobj))
        if self._dead and not dead:
            self.serve(0)
        return self._dead

    def _transfer(self, pipe: BinaryIO) -> None:
        try:
            if pipe is self.process.stdin:
                self._given = self._given[os.write(pipe.fileno(), self._given) :]
                more = bool(self._given)
            else:
                data = os.read(pipe.fileno(), _READ)
                if pipe is self.process.stdout:
                    self._output += data[: self._most - len(self._output)]
                if pipe is (self.process.stderr or self.process.stdout):
                    self._errors = (self._errors + data)[-_TAIL:]
                more = bool(data) and not (self.cut_off and len(self._output) >= self._most)
        except BlockingIOError:
            return
        except BrokenPipeError:
            more = False
        if not more:
            self.selector.unregister(pipe)
            pipe.close()

    def wait(self, seconds: float) -> bool:
        """Whether the program dies in that time."""
        deadline = clock.monotonic() + seconds
        while not self._dead and (left := deadline - clock.monotonic()) > 0:
            self.serve(left)
        return self._dead

    def kill(self, *, group: bool) -> None:
        """The leader is still unreaped, so its number cannot belong to anybody else."""
        with contextlib.suppress(ProcessLookupError, PermissionError):
            (os.killpg if group else os.kill)(self.process.pid, signal.SIGKILL)

    def close(self) -> None:
        """Reap the program, or remember that it is stuck."""
        self.selector.close()
        for pipe in self._pipes:
            pipe.close()
        if self._pidfd is not None:
            os.close(self._pidfd)
        if self.process.poll() is None:
            _stuck[self._key] = self

    def outcome(self, exceeded: float | None) -> Ended:
        """`exceeded`: the deadline, if the program missed it."""
        code = self.process.returncode if exceeded is None else None
        if code is None:
            how = f"did not end within {exceeded or 0:g} s; killed"
        else:
            how = f"exit {code}" if code >= 0 else f"killed by signal {-code}"
        return Ended(
            how=how,
            code=code,
            late=code is None,
            output=bytes(self._output),
            errors=self._errors,
            seconds=clock.monotonic() - self._started,
        )
