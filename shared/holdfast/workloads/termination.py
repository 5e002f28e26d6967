"""Ending a workload in order: the program is asked, then what it leaves; who stays is killed."""

import signal

from holdfast.local import action_time, proctable
from holdfast.local.proctable import Stat
from holdfast.workloads import processes
from holdfast.workloads.processes import Process, Workload

KILL_GRACE = 3.0
_CHANGE_USER = frozenset({"su", "sudo", "runuser"})
"""They only wait for the program. Asked to end, `su` kills it after two seconds."""


class NotEnded(Exception):
    """Processes outlived SIGKILL. Its text says which."""


async def terminate(workload: Workload, timeout: float) -> tuple[bool, bool]:
    """Whether there was something to end, and whether it had to be killed. Raises NotEnded.

    The program is asked first, then what it leaves behind, parents before their children. Together
    they have `timeout` seconds.
    """
    deadline = action_time.now() + timeout
    present = await processes.members_in_thread(workload)
    found = bool(present)
    while present and action_time.now() < deadline:
        asked = _next(workload.leader, present)
        for process in asked:
            processes.send(process, signal.SIGTERM)
        while asked and (left := deadline - action_time.now()) > 0:
            await processes.wait_ended(asked, left)
            asked = {process for process in asked if processes.alive(process)}
        present = await processes.members_in_thread(workload)
    if not present:
        await processes.wait_unpopulated(workload)
        return found, False
    # What is forked between our looks is killed at the next one.
    for _ in range(int(KILL_GRACE)):
        processes.kill(workload)
        if await processes.wait_gone(workload, 1.0):
            return True, True
    left_over = ", ".join(str(process.pid) for process in processes.members(workload)[:20])
    raise NotEnded(f"SIGKILL did not end it: pid {left_over} hangs in the kernel")


def _next(leader: Process | None, present: list[Process]) -> set[Process]:
    """Whom to ask now: the leader, or else whoever has nobody above him; with his process group."""
    stats = [stat for process in present if (stat := proctable.read(process.pid)) is not None]
    by_pid = {stat.process.pid: stat for stat in stats}
    parents = {stat.parent for stat in stats}
    waiting = {pid for pid in parents if pid in by_pid and by_pid[pid].name in _CHANGE_USER}
    first = [stat for stat in stats if stat.process.pid not in waiting]
    first = [stat for stat in first if _above(stat, by_pid) <= waiting]
    if leader is not None:
        line = {leader.pid}
        first = [s for s in first if line & {s.process.pid, *_above(s, by_pid)}] or first
    groups = {stat.group for stat in first}
    return {s.process for s in stats if s.group in groups and s.process.pid not in waiting}


def _above(stat: Stat, by_pid: dict[int, Stat]) -> set[int]:
    """Its ancestors among them."""
    found = set[int]()
    while (parent := by_pid.get(stat.parent)) is not None and parent.process.pid not in found:
        found.add(parent.process.pid)
        stat = parent
    return found
