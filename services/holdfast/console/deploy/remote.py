"""Runs a step of the installer on another machine, with the user's own ssh and its settings."""

import asyncio
import base64
import contextlib
import inspect
import itertools
import json
import re
import shlex
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import ParamSpec, TypeVar

from holdfast.console.deploy import (
    containers,
    disaster_steps,
    engine,
    installer,
    key_steps,
    machine,
    project,
    releases,
    steps,
    wheels,
)
from holdfast.errors import HoldfastError, Repair
from holdfast.local import disk_reserve, files
from holdfast.local import machine as local_machine

WITHIN = machine.INSTALL_WITHIN + 3 * machine.STEP_WITHIN
MODULES = (
    *(files, disk_reserve, local_machine),
    *(machine, wheels, key_steps, steps, releases, installer),
    *(engine, project, containers, disaster_steps),
)
"""Each after those that it imports."""
# An entry in sys.modules is found first, so a step never imports a Holdfast that is there.
_SOURCE = f"""\
import sys, types
for name, source in {[(one.__name__, inspect.getsource(one)) for one in MODULES]!r}:
    sys.modules[name] = module = types.ModuleType(name)
    exec(source, vars(module))
sys.modules[{steps.__name__!r}].serve()"""
_OPTIONS = ("-T", "-oBatchMode=yes", "-oConnectTimeout=30", "-oServerAliveInterval=15")
_LOADER = "import json, sys; exec(json.loads(sys.stdin.readline()))"
_TOO_OLD = [
    "has no Python 3.11 or later",
    "run `apt-get install python3-venv` there (Debian 12, Ubuntu 24.04 or later), "
    "or `dnf install python3.12 python3`",
]
_NO_PYTHON = re.compile(r"python3: (command )?not found|not found: python3|No module named 'json'")
"""From a shell or sudo; the last from Debian's python3-minimal."""
# RHEL 9 keeps python3 at 3.9, and calls newer ones python3.N. One line, for any login shell.
_CHOOSER = (
    "import os, shutil, sys; "
    "found = [sys.executable] * (sys.version_info >= (3, 11)); "
    "found += filter(None, (shutil.which('python3.%d' % n) for n in range(40, 10, -1))); "
    "os.execv(found[0], [found[0], '-I', '-c', sys.argv[1]]) if found else print(sys.argv[2])"
)
_PIECE = 3 << 16
"""Bytes of a file that are sent at once. A multiple of three has no padding in base64."""
P = ParamSpec("P")
R = TypeVar("R")


class NoAnswer(HoldfastError):
    """The machine was not reached, or it is not known how the step ended."""

    repairs = (Repair.MACHINE, Repair.NETWORK)


@dataclass(frozen=True)
class Remote:
    """The machine of a place. Any user but root goes through sudo."""

    place: str
    address: str
    user: str

    async def run(self, step: Callable[P, R], *args: P.args, **kwargs: P.kwargs) -> R:
        """Run a step there. Keys travel on standard input only. Raises HoldfastError."""
        return await self.send([], step, *args, **kwargs)

    async def send(
        self, paths: list[Path], step: Callable[P, R], *args: P.args, **kwargs: P.kwargs
    ) -> R:
        """Run a step that takes these files by `received_file`. Raises HoldfastError."""
        call = [step.__module__, step.__name__, args, kwargs]
        lines = (f"{json.dumps(part)}\n".encode() for part in (_SOURCE, call))
        request = itertools.chain(lines, *map(_as_line, paths))
        output, complaint = await self._ssh(self.argv, request)
        try:
            outcome = json.loads(output.splitlines()[-1])
        except (IndexError, ValueError):
            raise self._no_answer(complaint.decode(errors="replace").strip()[-1000:]) from None
        if "failed" in outcome:
            problem, cure = outcome["failed"]
            raise HoldfastError(problem, place=self.place, cure=cure)
        result: R = outcome["result"]
        return result

    async def shell(self, script: str) -> tuple[bool, str]:
        """Whether a script for `sh` has failed, and its output. It needs no Python there."""
        request = f"PATH=$PATH:/usr/sbin:/sbin\n({script}\n) </dev/null 2>&1 && printf '\\0'\n"
        output, complaint = await self._ssh(self._command(f"{self._sudo}sh"), [request.encode()])
        said = (output.removesuffix(b"\0") + complaint).decode(errors="replace")
        return not output.endswith(b"\0"), said

    @property
    def _sudo(self) -> str:
        return "" if self.user == "root" else "sudo -n "

    @property
    def _python(self) -> str:
        return f"{self._sudo}python3"

    @property
    def argv(self) -> tuple[str, ...]:
        """The command that runs a Python program there, given as the first line of its input."""
        arguments = (_CHOOSER, _LOADER, json.dumps({"failed": _TOO_OLD}))
        return self._command(f"{self._python} -I -c {shlex.join(arguments)}")

    def _command(self, command: str) -> tuple[str, ...]:
        return ("ssh", *_OPTIONS, "-l", self.user, "--", self.address, command)

    @property
    def cure(self) -> str:
        """For a machine that does not answer."""
        return f"`ssh {self.user}@{self.address} {self._python} -V` must work without a prompt"

    async def _ssh(self, argv: tuple[str, ...], request: Iterable[bytes]) -> tuple[bytes, bytes]:
        pipe = asyncio.subprocess.PIPE
        try:
            ssh = await asyncio.create_subprocess_exec(*argv, stdin=pipe, stdout=pipe, stderr=pipe)
        except OSError as error:
            raise self._no_answer(str(error)) from error
        try:
            return await asyncio.wait_for(_exchange(ssh, request), WITHIN)
        except TimeoutError:
            raise self._no_answer(f"none within {WITHIN:.0f} s") from None
        finally:
            with contextlib.suppress(ProcessLookupError):
                ssh.kill()
            await ssh.wait()

    def _no_answer(self, why: str) -> NoAnswer:
        if _NO_PYTHON.search(why):
            return NoAnswer(_TOO_OLD[0], place=self.place, cure=_TOO_OLD[1])
        return NoAnswer(f"no answer over ssh: {why}", place=self.place, cure=self.cure)


def _as_line(path: Path) -> Iterator[bytes]:
    """Yield a file as one line of base64, piece by piece. Raises HoldfastError."""
    try:
        with path.open("rb") as file:
            while piece := file.read(_PIECE):
                yield base64.b64encode(piece)
    except OSError as error:
        cure = "put the file back, and run the command again"
        problem = f"cannot be read: {error.strerror}"
        raise HoldfastError(problem, place=str(path), cure=cure) from error
    yield b"\n"


async def _exchange(
    ssh: asyncio.subprocess.Process, request: Iterable[bytes]
) -> tuple[bytes, bytes]:
    """Write the request no faster than it is read, and return the output and the complaints."""
    stdin, stdout, stderr = ssh.stdin, ssh.stdout, ssh.stderr
    assert stdin is not None
    assert stdout is not None
    assert stderr is not None
    stdin.transport.set_write_buffer_limits(0)  # nothing stays behind if the request breaks off

    async def write() -> None:
        # A step that has failed, or has nothing to do, does not read the rest.
        with contextlib.suppress(ConnectionError), contextlib.closing(stdin):
            for piece in request:
                stdin.write(piece)
                await stdin.drain()
        with contextlib.suppress(ConnectionError):  # Python 3.11 logs an error that nobody takes
            await stdin.wait_closed()

    output, complaint, _ = await asyncio.gather(stdout.read(), stderr.read(), write())
    await ssh.wait()
    return output, complaint
