"""Processes by session and by descent, from /proc."""

import os
from collections.abc import Collection
from dataclasses import dataclass, field

from holdfast.fence_host.api import FenceError
from holdfast.local import proctable


@dataclass(frozen=True, slots=True)
class Process:
    """One process. `start_ticks` (clock ticks since boot) and `pid` together never recur."""

    pid: int
    session: int
    start_ticks: int
    dead: bool
    parent: int = field(default=0, compare=False)


def process(pid: int) -> Process | None:
    """The process with that pid, or None if there is none. Raises FenceError if it is hidden."""
    try:
        stat = proctable.stat(pid)
    except FileNotFoundError, ProcessLookupError:
        return None
    except (OSError, ValueError) as error:
        raise _unreadable(f"process {pid}: {error}") from error
    return Process(pid, stat.session, stat.process.ticks, stat.dead, stat.parent)


def living_members(session: int) -> list[Process]:
    """Every process of the session that is not dead. Raises FenceError if any may be hidden."""
    return [one for one in _all() if one.session == session and not one.dead]


def living_family(session: int, known: Collection[Process] = ()) -> list[Process]:
    """The session, the `known` ones, and all that descend from any of them, in whatever session
    they are by now. Without the dead. Raises FenceError if any may be hidden."""
    everybody = _all()
    family = {one.pid for one in everybody if one.session == session or one in known}
    children: dict[int, list[int]] = {}
    for one in everybody:
        children.setdefault(one.parent, []).append(one.pid)
    waiting = list(family)
    while waiting:
        found = [pid for pid in children.get(waiting.pop(), ()) if pid not in family]
        family.update(found)
        waiting += found
    return [one for one in everybody if one.pid in family and not one.dead]


def _all() -> list[Process]:
    try:
        pids = proctable.pids()
    except OSError as error:
        raise _unreadable(str(error)) from error
    # Process 1 always exists and is another user's in general: who sees it sees all (hidepid).
    if not {1, os.getpid()}.issubset(pids):
        raise _unreadable("it does not show every process")
    return [one for pid in pids if (one := process(pid)) is not None]


def _unreadable(problem: str) -> FenceError:
    return FenceError(
        problem,
        place="/proc",
        cure="mount /proc without hidepid in the PID namespace of the hosts",
    )
