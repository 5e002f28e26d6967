"""Starts the programs of one resource, so that an abandoned start executes nothing later.

What may hang before a child can be seen (opening its log, forking) is done in a thread, one per
resource at most: storage that hangs stalls no other resource, and no journal. What may hang later
(its directory, its program) hangs in a child that bears the marks of the resource.

They share our session (hosts simulated on one machine are sessions) but not our life: nothing is
set that would end them with us (I10).
"""

import asyncio
import contextlib
import functools
import logging
import math
import os
import subprocess
import sys
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from holdfast import clock
from holdfast.kinds.base import ActionFailed
from holdfast.local import pidfds
from holdfast.local.cgroup import Cgroup
from holdfast.local.child_log import open_log
from holdfast.local.threads import in_thread
from holdfast.workloads import gate, log_keeping, processes
from holdfast.workloads.processes import Process, Workload

_log = logging.getLogger("holdfast.recovery")
HANGS = "an earlier action of it hangs while it opens its log or forks"
LATE = "the lease is about to end: nothing is started any more"


def forbid_posix_spawn() -> None:
    """Make this process start programs without posix_spawn.

    With posix_spawn, all threads stand still until the program is executed, which from storage
    that hangs is never. The thread that enforces the lease must keep running.
    """
    subprocess._USE_POSIX_SPAWN = False  # type: ignore[misc]


@dataclass(eq=False)
class Gated:
    """A child before its program. Closed without a word it ends, and has executed nothing."""

    popen: subprocess.Popen[bytes]
    process: Process
    _orders: int
    _answers: int

    def go(self, not_after: float) -> None:
        """Execute it, before `not_after` in monotonic seconds. Never waits: the pipe is empty."""
        last = min(not_after * 1e9, gate.NEVER)
        os.write(self._orders, gate.number(max(0, int(last))))

    async def answer(self) -> bytes:
        """What became of the word: nothing (executed, or killed before), LATE, or an errno."""
        loop = asyncio.get_running_loop()
        over: asyncio.Future[bytes] = loop.create_future()
        reply = b""

        def receive() -> None:
            nonlocal reply
            part = os.read(self._answers, 64)
            reply += part
            if not part and not over.done():
                over.set_result(reply)

        loop.add_reader(self._answers, receive)
        try:
            return await over
        finally:
            loop.remove_reader(self._answers)

    def close(self) -> None:
        """Let go of it."""
        os.close(self._orders)
        os.close(self._answers)


def make_gated(
    order: bytes, marks: dict[str, str], log: Path, cgroup: Cgroup | None = None
) -> Gated:
    """A child that waits for the word, with `marks` as its environment. Raises OSError. Blocks.

    It is in `cgroup` then, if this machine lets us.
    """
    with ExitStack() as ours, ExitStack() as theirs:
        output = theirs.enter_context(open_log(log))
        log_keeping.ensure(log.parent)
        commands, orders = os.pipe()
        theirs.callback(os.close, commands)
        ours.callback(os.close, orders)
        answers, replies = os.pipe()
        ours.callback(os.close, answers)
        theirs.callback(os.close, replies)
        popen = subprocess.Popen(
            [sys.executable, "-I", "-S", gate.__file__, str(commands), str(replies)],
            env=marks,
            cwd="/",
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            process_group=0,
            pass_fds=(commands, replies),
        )
        ours.callback(popen.wait)
        ours.callback(popen.kill)
        theirs.close()
        if cgroup is not None:
            _enter(cgroup, popen.pid)
        while order:
            order = order[os.write(orders, order) :]
        if os.read(answers, 1) != gate.READY:
            raise OSError("the gate before the program ended")
        made = Gated(popen, processes.identify(popen.pid), orders, answers)
        ours.pop_all()
        return made


def _enter(cgroup: Cgroup, pid: int) -> None:
    try:
        cgroup.enter(pid)
    except OSError as error:
        _warn_weaker(error.strerror or str(error))


@functools.cache
def _warn_weaker(why: str) -> None:
    """Once."""
    _log.warning(
        "control groups cannot be used (%s): a stop may miss a process that leaves its process "
        "group, clears its environment and loses its parent",
        why,
    )


class Child:
    """One child; `ended` is set when it has ended and is reaped."""

    def __init__(self, popen: subprocess.Popen[bytes], process: Process) -> None:
        self.process = process
        self.ended = asyncio.Event()
        self._popen = popen
        self._loop = asyncio.get_running_loop()
        self._fd = pidfds.of(process.pid)
        self._loop.add_reader(self._fd, self._reap)

    def how(self) -> str:
        """How it ended, for people."""
        code = self._popen.returncode
        if code is None:
            return "it runs"
        return f"it exited with {code}" if code >= 0 else f"it was ended by signal {-code}"

    @property
    def code(self) -> int | None:
        """Exit code, negative the signal; None while it runs."""
        return self._popen.returncode

    def _reap(self) -> None:
        self._loop.remove_reader(self._fd)
        os.close(self._fd)
        self._popen.wait()  # at once: its pidfd says that it has ended
        self.ended.set()


class Launcher:
    """The launches of one resource, one after another."""

    def __init__(self) -> None:
        self._making: asyncio.Future[Gated] | None = None

    async def settled(self, timeout: float) -> bool:
        """Wait up to `timeout` seconds for launches that were given up; False if one hangs on."""
        if self._making is not None:
            await asyncio.wait({self._making}, timeout=max(0.0, timeout))
        return self._making is None or self._making.done()

    async def launch(
        self,
        command: list[str],
        *,
        environment: dict[str, str],
        directory: str | None,
        log: Path,
        cgroup: Cgroup | None = None,
        not_after: Callable[[], float] = lambda: math.inf,
        born: Callable[[Process], None] = lambda _: None,
    ) -> Child:
        """Execute a program. Raises OSError if it cannot be, ActionFailed if it must not be.

        `not_after` is asked at the last moment, and the child itself compares it with the clock
        (monotonic seconds) just before it executes anything. `born` is called before that, when it
        is in its `cgroup` already. If the caller is cancelled, nothing is executed any more, or the
        program is killed.
        """
        if self._making is not None and not self._making.done():
            raise ActionFailed(HANGS)
        order = gate.order(command, environment, directory or "/")
        marked = (processes.TOKEN_VARIABLE, processes.NAME_VARIABLE)
        marks = {name: environment[name] for name in marked if name in environment}
        made_in_thread = in_thread(lambda: make_gated(order, marks, log, cgroup))
        making = self._making = asyncio.wrap_future(made_in_thread)
        try:
            made = await asyncio.shield(making)
        except asyncio.CancelledError:
            making.add_done_callback(_abandon)
            raise
        child = Child(made.popen, made.process)
        try:
            reply = await self._let_go(made, not_after(), born)
        except BaseException:
            processes.kill(Workload(made.process, "", cgroup=cgroup))
            raise
        finally:
            made.close()
        if not reply:
            return child
        await child.ended.wait()
        if reply == gate.LATE:
            raise ActionFailed(LATE)
        raise OSError(int(reply), os.strerror(int(reply)), command[0])

    async def _let_go(
        self, made: Gated, not_after: float, born: Callable[[Process], None]
    ) -> bytes:
        if clock.monotonic() >= not_after:
            raise ActionFailed(LATE)
        born(made.process)
        with contextlib.suppress(BrokenPipeError):  # it was killed, as its end will tell
            made.go(not_after)
        return await made.answer()


def _abandon(making: asyncio.Future[Gated]) -> None:
    if making.cancelled() or making.exception() is not None:
        return
    made = making.result()
    made.close()
    processes.kill(Workload(made.process, ""))
    Child(made.popen, made.process)  # only to reap it
