"""What a resource started: which processes that are, ending them, and being sure they ended.

They are held by a control group, if there is one: nothing leaves that by itself. Else, and for what
something else moved away, they are known by their kinship, their process group, and
by the token and the name in their environment, whatever is left of these.
"""

import asyncio
import contextlib
import functools
import itertools
import os
import random
import signal
import threading
from collections import defaultdict
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from holdfast import clock
from holdfast.local import action_time, pidfds, proctable
from holdfast.local.cgroup import Cgroup
from holdfast.local.proctable import Process, Table

__all__ = ["Process", "Workload"]

TOKEN_VARIABLE = "HOLDFAST_TOKEN"
NAME_VARIABLE = "HOLDFAST_WORKLOAD"
_MARK_PREFIXES = (f"{TOKEN_VARIABLE}=".encode(), f"{NAME_VARIABLE}=".encode())
MAX_WAITED_AT_ONCE = 64
EXIT_WITHIN = 3.0
"""Seconds for a process that has ended to get the processor for the rest of its exit."""


@dataclass(frozen=True, slots=True)
class Workload:
    """What a start brought to life: the leader of its process group, and its token.

    With a `name`, which every start of the resource on this host has in common, earlier ones too;
    the control group it was started in; whom else it was seen to consist of; and `others`, the
    control groups that a manager made for it.
    """

    leader: Process | None
    token: str
    name: str = ""
    cgroup: Cgroup | None = None
    kin: frozenset[Process] = frozenset()
    others: tuple[Cgroup, ...] = ()

    @property
    def cgroups(self) -> tuple[Cgroup, ...]:
        """All of its control groups."""
        return self.others if self.cgroup is None else (self.cgroup, *self.others)


def identify(pid: int) -> Process:
    """The process that has `pid` now. Raises FileNotFoundError or ProcessLookupError."""
    return Process(pid, proctable.start_ticks(pid))


def parse_instance(instance: str) -> Process | None:
    """The inverse of `Process.instance`; None for anything else."""
    pid, _, ticks = instance.partition(":")
    return Process(int(pid), int(ticks)) if pid.isdecimal() and ticks.isdecimal() else None


def alive(process: Process) -> bool:
    """Whether this very process exists and is not a zombie."""
    stat = proctable.read(process.pid)
    return stat is not None and stat.process == process


def members(workload: Workload) -> list[Process]:
    """Every live process of the workload, without its zombies."""
    return _members(workload, proctable.table(), _marks_of)


class _Scans:
    """Reads of the process table. Stops that come together share one, instead of one each."""

    def __init__(self) -> None:
        self._reading = threading.Lock()
        self._last: tuple[float, Table, Callable[[int], set[bytes]]] | None = None

    def members(self, workload: Workload, asked_at: float) -> list[Process]:
        """From a read that began after `asked_at`. No lock covers environments: they may hang."""
        with self._reading:
            if self._last is None or self._last[0] <= asked_at:
                self._last = clock.monotonic(), proctable.table(), functools.cache(_marks_of)
            _, table, marks_of = self._last
        return _members(workload, table, marks_of)


_scans = _Scans()


async def members_in_thread(workload: Workload) -> list[Process]:
    """As `members`, without blocking the event loop."""
    return await asyncio.to_thread(_scans.members, workload, clock.monotonic())


def _members(
    workload: Workload, table: Table, marks_of: Callable[[int], set[bytes]]
) -> list[Process]:
    found = {process.pid: process for process in related(workload, table)}
    if marks := _marks(workload):
        # Stops that share a scan would read the same environments side by side in one order.
        bearers = [
            table[pid].process
            for pid in random.sample(list(table), len(table))
            if pid not in found and not marks.isdisjoint(marks_of(pid))
        ]
        found.update((process.pid, process) for process in _with_descendants(bearers, table))
    return list(found.values())


def related(workload: Workload, table: Table) -> set[Process]:
    """Those of its control group and of its process group, whom it is known to have, and all their
    descendants. Never hangs, whatever they do. `table` is read before."""
    found = {kin for kin in workload.kin if _is(kin, table)}
    leader = workload.leader
    if leader is not None and (leader.pid not in table or _is(leader, table)):
        found.update(stat.process for stat in table.values() if stat.group == leader.pid)
    for group in workload.cgroups:
        for pid in group.pids():
            # It may have been born since the table was read.
            if (stat := table.get(pid) or proctable.read(pid)) is not None:
                found.add(stat.process)
    return _with_descendants(found, table)


def family(workload: Workload) -> Table:
    """A table for `related` whose cost does not grow with the machine's other processes.

    It lacks a member of the leader's process group that is neither known, nor in a control group of
    the workload, nor descended from such a process.
    """
    known = {one.pid for one in (workload.leader, *workload.kin) if one is not None}
    return proctable.family(known.union(*(group.pids() for group in workload.cgroups)))


def _is(process: Process, table: Table) -> bool:
    return process.pid in table and table[process.pid].process == process


def _with_descendants(processes: Iterable[Process], table: Table) -> set[Process]:
    children = defaultdict[int, list[Process]](list)
    for stat in table.values():
        children[stat.parent].append(stat.process)
    found, new = set[Process](), set(processes)
    while new:
        found |= new
        new = {child for process in new for child in children[process.pid]} - found
    return found


def send(process: Process, number: signal.Signals) -> None:
    """Signal this very process; nothing if it is gone."""
    fd = open_pidfd(process)
    if fd is None:
        return
    try:
        with contextlib.suppress(ProcessLookupError):
            pidfds.send_signal(fd, number)
    finally:
        os.close(fd)


def kill(workload: Workload) -> bool:
    """SIGKILL every process of the workload, synchronously. False if there was none."""
    present = members(workload)
    for group in workload.cgroups:
        group.kill()
    kill_each(present)
    return bool(present)


def kill_each(processes: Iterable[Process]) -> None:
    """SIGKILL to each. Raises OSError for one that cannot be signalled, but only after the rest."""
    failed = None
    for process in processes:
        try:
            send(process, signal.SIGKILL)
        except OSError as error:
            failed = error
    if failed is not None:
        raise failed


def open_pidfd(process: Process) -> int | None:
    """A pidfd of this very process, which the caller closes; None if it is gone."""
    try:
        fd = pidfds.of(process.pid)
    except ProcessLookupError:
        return None
    # Only with the pidfd in hand can the pid no longer change its meaning.
    if not alive(process):
        os.close(fd)
        return None
    return fd


async def wait_gone(workload: Workload, timeout: float) -> bool:
    """Wait up to `timeout` seconds until no process of the workload is left.

    Its control groups then get up to EXIT_WITHIN more to count as empty.
    """
    deadline = action_time.now() + timeout
    while present := members(workload):
        left = deadline - action_time.now()
        if left <= 0:
            return False
        if group := next((one for one in workload.cgroups if one.populated()), None):
            await group.emptied(left)
        else:
            await wait_ended(present, left)
    await wait_unpopulated(workload)
    return True


async def wait_unpopulated(workload: Workload) -> None:
    """Wait until the control groups of a workload that has ended count as empty, too.

    A process is a zombie, and no longer listed, a moment before its group stops counting it.
    """
    await asyncio.gather(*(group.emptied(EXIT_WITHIN) for group in workload.cgroups))


async def wait_ended(processes: Iterable[Process], timeout: float) -> None:
    """Return when `processes` have ended, or the first of many, or after `timeout` seconds."""
    loop = asyncio.get_running_loop()
    ended = asyncio.Event()
    waiting: set[int] = set()

    def on_end(fd: int) -> None:
        loop.remove_reader(fd)
        waiting.discard(fd)
        os.close(fd)
        if not waiting:
            ended.set()

    for process in itertools.islice(processes, MAX_WAITED_AT_ONCE):
        if (fd := open_pidfd(process)) is not None:
            waiting.add(fd)
            loop.add_reader(fd, on_end, fd)
    try:
        if waiting:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(timeout):
                    await ended.wait()
    finally:
        for fd in waiting:
            loop.remove_reader(fd)
            os.close(fd)


def _marks(workload: Workload) -> set[bytes]:
    carried = {TOKEN_VARIABLE: workload.token, NAME_VARIABLE: workload.name}
    return {f"{variable}={value}".encode() for variable, value in carried.items() if value}


def _marks_of(pid: int) -> set[bytes]:
    return {one for one in proctable.environment(pid) if one.startswith(_MARK_PREFIXES)}
