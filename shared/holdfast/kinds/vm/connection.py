"""A lasting connection to libvirt: one virsh that answers, and one that tells events.

Starting virsh costs a hundred times as much as a question to one that runs.
"""

import asyncio
import contextlib
import re
import secrets
import shutil
from asyncio.subprocess import PIPE, STDOUT, Process
from collections.abc import AsyncIterator, Callable, Iterator
from typing import ClassVar

from holdfast import clock
from holdfast.kinds.base import ActionFailed, Unable
from holdfast.kinds.vm.answers import without_hook_output
from holdfast.kinds.vm.virsh import ANSWER_WITHIN, NOT_INSTALLED, NoAnswer
from holdfast.local.environment import clean_environment
from holdfast.local.stopping import end
from holdfast.parsing.text import printable
from holdfast.timing import backoff

MAX_ANSWER = 1 << 20
WAIT_FOR_TURN = 1.0
"""Seconds that a question waits behind another guest's, before it gets a virsh of its own."""
SPARE_FOR = 30.0
"""Seconds after which such a further virsh is ended, if it was not needed again."""
LISTEN_AGAIN = (1.0, 30.0)
"""The first and the longest pause before a new virsh listens for events."""
Listener = Callable[[str, str], None]
"""Gets the type of an event and its details; both are "" if events may have been missed."""
_EVENT = re.compile(r"event '([\w-]+)' for domain '?([^']+?)'?(?:: (.*))?")
_ENVIRONMENT = {
    "LC_ALL": "C",
    "TERM": "dumb",
    "INPUTRC": "/dev/null",
    "VIRSH_HISTSIZE": "0",
    "XDG_CACHE_HOME": "/dev/null",  # or virsh would overwrite the history of root's own sessions
}


class Connection:
    """Shared by all who use `shared` on one event loop."""

    _open: ClassVar[dict[asyncio.AbstractEventLoop, Connection]] = {}

    def __init__(self) -> None:
        self._users = 0
        self._turn = asyncio.Lock()
        self._idle: list[tuple[Process, float]] = []
        """With the time of its last answer; the newest last."""
        self._listeners: list[tuple[str, Listener]] = []
        self._listening: asyncio.Task[None] | None = None

    @classmethod
    @contextlib.asynccontextmanager
    async def shared(cls) -> AsyncIterator[Connection]:
        """The connection of this event loop. Its programs end with its last user."""
        loop = asyncio.get_running_loop()
        self = cls._open.setdefault(loop, cls())
        self._users += 1
        try:
            yield self
        finally:
            self._users -= 1
            if not self._users:
                del cls._open[loop]
                await self.close()

    @contextlib.contextmanager
    def listening(self, domain: str, listener: Listener) -> Iterator[None]:
        """Meanwhile the listener gets the events of the domain."""
        self._listening = self._listening or asyncio.create_task(self._listen(), name="libvirt")
        self._listeners.append((domain, listener))
        try:
            yield
        finally:
            self._listeners.remove((domain, listener))

    async def ask(self, *arguments: str, within: float = ANSWER_WITHIN) -> str:
        """What a command of virsh prints. Raises NoAnswer, or ActionFailed with virsh's error."""
        assert all(one.isprintable() and "'" not in one for one in arguments), arguments
        turn = False
        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(WAIT_FOR_TURN):
                    turn = await self._turn.acquire()
            return await self._ask(arguments, within)
        finally:
            if turn:
                self._turn.release()

    async def close(self) -> None:
        """End its programs."""
        listening = [self._listening] if self._listening else []
        await asyncio.gather(end(*listening), *(_kill(virsh) for virsh, _ in self._idle))

    async def _ask(self, arguments: tuple[str, ...], within: float) -> str:
        while len(self._idle) > 1 and clock.monotonic() - self._idle[0][1] > SPARE_FOR:
            await _kill(self._idle.pop(0)[0])
        virsh, usable = self._idle.pop()[0] if self._idle else await _start(), False
        try:
            async with asyncio.timeout(within):
                said = await _exchange(virsh, arguments)
            usable = True
        except TimeoutError:
            raise NoAnswer(f"libvirt does not answer `virsh {arguments[0]}` in time") from None
        except asyncio.IncompleteReadError as error:
            raise NoAnswer(_errors(error.partial.decode(errors="replace"))) from None
        except (OSError, asyncio.LimitOverrunError) as error:
            raise NoAnswer(f"`virsh {arguments[0]}` gave no answer: {error}") from error
        finally:
            if usable:
                self._idle.append((virsh, clock.monotonic()))
            else:
                await _kill(virsh)
        # virsh connects again by itself, and says so as an error before a good answer.
        said = said.rpartition("error: Reconnected to the hypervisor\n")[2].strip()
        if said.startswith("error: "):
            raise ActionFailed(_errors(said))
        return said

    async def _listen(self) -> None:
        pause = LISTEN_AGAIN[0]
        while True:
            began = clock.monotonic()
            with contextlib.suppress(ActionFailed, ValueError):  # ValueError: an endless line
                await self._hear(await _start("event", "--all", "--loop"))
            if clock.monotonic() - began > LISTEN_AGAIN[1]:
                pause = LISTEN_AGAIN[0]
            for _, listener in self._listeners:
                listener("", "")
            await asyncio.sleep(pause)
            pause = backoff(pause, LISTEN_AGAIN[1])

    async def _hear(self, virsh: Process) -> None:
        assert virsh.stdout is not None
        try:
            async for line in virsh.stdout:
                if event := _EVENT.fullmatch(line.decode(errors="replace").strip()):
                    for domain, listener in self._listeners:
                        if domain == event[2]:
                            listener(event[1], event[3] or "")
        finally:
            await _kill(virsh)


async def _start(*command: str) -> Process:
    if shutil.which("virsh") is None:
        raise Unable(NOT_INSTALLED)
    try:
        return await asyncio.create_subprocess_exec(
            *("setpriv", "--pdeathsig", "KILL"),  # also one that hangs ends with the service
            *("virsh", "--quiet", "--keepalive-interval", "0", "--connect", "qemu:///system"),
            *command,
            env={**clean_environment(), **_ENVIRONMENT},
            stdin=PIPE,
            stdout=PIPE,
            stderr=STDOUT,
            limit=MAX_ANSWER,
        )
    except OSError as error:
        raise NoAnswer(f"virsh cannot be run: {error}") from error


async def _exchange(virsh: Process, arguments: tuple[str, ...]) -> str:
    """The answer stands between two marks that no guest can guess.

    virsh repeats its input, in which the quotes keep a mark from appearing.
    """
    assert virsh.stdin is not None
    assert virsh.stdout is not None
    mark, command = secrets.token_hex(6), " ".join(f"'{one}'" for one in arguments)
    virsh.stdin.write(f"echo {mark}'<';{command};echo {mark}'>'\n".encode())
    said = await virsh.stdout.readuntil(f"{mark}>".encode())
    return said.decode(errors="replace").partition(f"{mark}<")[2].removesuffix(f"{mark}>")


async def _kill(virsh: Process) -> None:
    with contextlib.suppress(ProcessLookupError):
        virsh.kill()
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(1.0):
            await virsh.communicate()


def _errors(said: str) -> str:
    said = without_hook_output(said)
    lines = (line.removeprefix("error: ") for line in said.splitlines() if line.startswith("error"))
    return printable("; ".join(lines)) or "virsh has ended"
