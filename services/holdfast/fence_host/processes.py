"""Processes by session and by descent, from /proc."""

import os
from collections.abc import Collection
from dataclasses import dataclass, field
from pathlib import Path

from holdfast.fence_host.api import FenceError

_PROC = Path("/proc")


@dataclass(frozen=True, slots=True)
class Process:
    """One process. `start_ticks` (clock ticks since boot) and `pid` together never recur."""

    pid: int
    session: int
    start_ticks: int
    dead: bool
    parent: int = field(default=0, compare=False)


def parse_stat(text: str) -> Process:
    """Reads a line of /proc/<pid>/stat. Raises ValueError."""
    pid, _, rest = text.partition(" (")
    # The command's name may itself hold spaces and parentheses: what counts follows the last one.
    fields = rest.rpartition(") ")[2].split()
    if len(fields) < 20:
        raise ValueError(f"not a process state: {text[:80]!r}")
    # A zombie is dead, unless only its first thread ended and others still run.
    dead = fields[0] in ("Z", "X", "x") and int(fields[17]) <= 1
    return Process(int(pid), int(fields[3]), int(fields[19]), dead, int(fields[1]))


def process(pid: int) -> Process | None:
    """The process with that pid, or None if there is none. Raises FenceError if it is hidden."""
    try:
        return parse_stat((_PROC / str(pid) / "stat").read_text("utf-8", errors="replace"))
    except (FileNotFoundError, ProcessLookupError):
        return None
    except (OSError, ValueError) as error:
        raise _unreadable(f"process {pid}: {error}") from error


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
        pids = [int(name) for name in os.listdir(_PROC) if name.isdigit()]
    except OSError as error:
        raise _unreadable(str(error)) from error
    # Process 1 always exists and is another user's in general: who sees it sees all (hidepid).
    if not {1, os.getpid()}.issubset(pids):
        raise _unreadable("it does not show every process")
    return [one for pid in pids if (one := process(pid)) is not None]


def _unreadable(problem: str) -> FenceError:
    return FenceError(
        problem,
        place=str(_PROC),
        cure="mount /proc without hidepid in the PID namespace of the hosts",
    )
