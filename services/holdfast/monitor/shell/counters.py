"""Reads the kernel's counters of one resource, and of all processes to find its neighbour.

Files of control groups never block. Those of a process may hang with it, so `read` and `users`
belong in a thread.
"""

import contextlib
import itertools
import os
import time
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from holdfast import clock
from holdfast.local import cgroup, kernel_file, proctable
from holdfast.local.cgroup import Cgroup
from holdfast.monitor.core.neighbours import Usage, User, domain_of, used_before
from holdfast.monitor.core.strain import Limits, Reading, Scarce, Task

MAX_TASKS = 512
"""Threads of one resource that are read."""
MAX_USERS = 1024
"""Processes whose owner is looked up, the busiest first."""
SCAN_WINDOW = 0.4
"""Seconds between the two readings of all processes."""
_MAX_FILE = 16_384
# Positions in /proc/PID/stat, counted from the field after the name.
_PARENT = 1
_TIMES, _THREADS, _RESIDENT, _PROCESSOR = slice(11, 15), 17, 21, 36


@dataclass(frozen=True, slots=True)
class Location:
    """Where the processes of a resource are."""

    own: tuple[Path, ...] = ()
    """The control groups that hold nothing else."""
    above: tuple[Path, ...] = ()
    """Those whose limits apply to it as well, the nearest first."""
    pids: tuple[int, ...] = ()
    """Its processes outside of `own`. Their descendants belong to it, too."""

    def __bool__(self) -> bool:
        return bool(self.own or self.pids)

    def processes(self) -> set[int]:
        """The ids of its processes now."""
        found, new = set[int](), set(self.pids)
        while new and len(found) < MAX_TASKS:
            found |= new
            lists = [_text(f"/proc/{p}/task/{t}/children") for p in new for t in _threads(p)]
            new = {int(child) for text in lists for child in text.split()} - found
        return found.union(*(Cgroup(path).pids() for path in self.own))


def locate(cgroups: Iterable[str], pids: Iterable[int]) -> Location:
    """The location of a resource of which recovery names these control groups and processes."""
    own = [Path(path) for path in cgroups if os.path.exists(f"{path}/cgroup.procs")]
    outside, shared = list[int](), list[Path]()
    top = cgroup.top()
    for pid in pids:
        name = cgroup.name_of(pid)
        path = top / name.lstrip("/") if top and name and ".." not in name else None
        chain = _with_parents(path) if path else []
        if domain := next((one for one in chain if domain_of(one.name)), None):
            own.append(domain)
        elif not set(chain) & set(own):
            outside.append(pid)
            shared += chain
    above = [*(one for path in own for one in _with_parents(path.parent)), *shared]
    return Location(tuple(dict.fromkeys(own)), tuple(dict.fromkeys(above)), tuple(outside))


def name_of(path: Path) -> str:
    """A control group's name for people: its path below the root."""
    chain = _with_parents(path.parent)
    return str(path.relative_to(chain[-1])) if chain else "/"


def numbers(path: Path | str) -> dict[str, int]:
    """The lines `name number` of a file; none if the file cannot be read."""
    pairs = (line.partition(" ")[::2] for line in _text(path).splitlines())
    return {name.rstrip(":"): int(value) for name, value in pairs if value.isdecimal()}


def limit(path: Path) -> int | None:
    """The number in a file such as `memory.max`; None for `max`, or without the file."""
    text = _text(path).strip()
    return int(text) if text.isdecimal() else None


def read(location: Location, *, threads: bool = True) -> Reading:
    """The resource's counters. Without `threads`, those are read only where PSI is missing."""
    stalls = {
        (str(path), scarce, line.partition(" ")[0]): int(total) / 1e6
        for path in location.own
        for scarce in ("cpu", "memory", "io")
        for line in _text(f"{path}/{scarce}.pressure").splitlines()
        if (total := line.rpartition("total=")[2]).isdecimal()
    }
    limits = {
        str(path): _limits(path, own=path in location.own)
        for path in (*location.own, *location.above)
    }
    at, tasks, cpus = clock.monotonic(), dict[int, Task](), set[int]()
    pids = location.processes() if threads or not stalls else set()
    every = ((pid, tid) for pid in sorted(pids) for tid in _threads(pid))
    for pid, tid in itertools.islice(every, MAX_TASKS):
        with contextlib.suppress(OSError, ValueError, IndexError):
            ran, waited, _ = map(int, _text(f"/proc/{pid}/task/{tid}/schedstat").split())
            state = _stat(f"{pid}/task/{tid}")[1][0]
            cpus |= os.sched_getaffinity(tid)
            if ran or waited:  # a kernel that keeps no statistics shows zeros
                sleeps = _sleeps(f"{pid}/task/{tid}") if state == "R" else None
                tasks[tid] = Task(ran / 1e9, waited / 1e9, state, sleeps)
    return Reading(
        at=at, stalls=stalls, tasks=tasks, limits=limits, cpus=frozenset(cpus), pids=frozenset(pids)
    )


def busy_threads(groups: Iterable[Path]) -> int:
    """How many threads in these control groups count in the load average."""
    every = (f"{p}/task/{t}" for p in Location(own=tuple(groups)).processes() for t in _threads(p))
    return sum(_stat(one)[1][:1] in (["R"], ["D"]) for one in itertools.islice(every, MAX_TASKS))


def users(
    scarce: Scarce, victim: Reading, resources: Mapping[str, Location]
) -> tuple[float, list[User]]:
    """How much the victim uses, and the other processes that use any. Takes SCAN_WINDOW."""
    if scarce == "memory":
        used = {pid: (one.program, one.amount) for pid, one in _usage(scarce, victim.cpus)}
    else:
        began, known = clock.monotonic(), set(proctable.pids())
        before = dict(_usage(scarce, frozenset()))
        time.sleep(SCAN_WINDOW)
        span = clock.monotonic() - began
        after = dict(_usage(scarce, victim.cpus))
        earlier = used_before(before, set(proctable.pids()))
        used = {
            pid: (one.program, max(0.0, one.amount - earlier.get(pid, 0.0)) / span)
            for pid, one in after.items()
            if pid in before or pid not in known
        }
    own = sum(used.pop(pid)[1] for pid in victim.pids & used.keys())
    owners = {pid: name for name, where in resources.items() for pid in where.processes()}
    shared = {cgroup.name_of(pid) for pid in (os.getpid(), *itertools.islice(victim.pids, 16))}
    found = []
    for pid in sorted(used, key=lambda pid: -used[pid][1])[:MAX_USERS]:
        program, amount = used[pid]
        if amount > 0:
            group = cgroup.name_of(pid)
            user = User(
                program=program,
                amount=min(amount, max(1, len(victim.cpus))) if scarce == "cpu" else amount,
                cgroup="" if group in shared else group,
                resource=owners.get(pid, ""),
                domain=_domain(pid) if program.startswith("qemu") else "",
            )
            found.append(user)
    return own, found


def _usage(scarce: Scarce, cpus: frozenset[int]) -> Iterator[tuple[int, Usage]]:
    """Each process's program and counter. With `cpus`, only those that compete for them."""
    tick, page = os.sysconf("SC_CLK_TCK"), os.sysconf("SC_PAGE_SIZE")
    for pid in proctable.pids():
        with contextlib.suppress(OSError, ValueError, IndexError):
            program, fields = _stat(str(pid))
            parent = int(fields[_PARENT])
            if scarce == "memory":
                yield pid, Usage(program, parent, int(fields[_RESIDENT]) * page)
            elif scarce == "io":
                moved = numbers(f"/proc/{pid}/io")
                size = moved.get("read_bytes", 0) + moved.get("write_bytes", 0)
                yield pid, Usage(program, parent, size)
            else:
                single = fields[_THREADS] == "1"
                on = {int(fields[_PROCESSOR])} if single else os.sched_getaffinity(pid)
                if not cpus or on & cpus:  # with its children that ended, as a build's do
                    yield pid, Usage(program, parent, sum(map(int, fields[_TIMES])) / tick)


def _domain(pid: int) -> str:
    """The domain that libvirt names in a QEMU's arguments."""
    with contextlib.suppress(OSError):
        for option, value in itertools.pairwise(proctable.arguments(pid)):
            if option == "-name" and value.startswith("guest="):
                return value.removeprefix("guest=").partition(",")[0]
    return ""


def _limits(path: Path, *, own: bool) -> Limits:
    # The plain file also counts what happens to the other groups below a parent.
    events = numbers(f"{path}/memory.events" if own else f"{path}/memory.events.local")
    high = limit(path / "memory.high") if events else None
    return Limits(
        own=own,
        throttled=numbers(f"{path}/cpu.stat").get("throttled_usec", 0) / 1e6,
        reclaims=events.get("high", 0) + events.get("max", 0),
        above_high=high is not None and (limit(path / "memory.current") or 0) > high,
    )


def _with_parents(path: Path) -> list[Path]:
    chain = (path, *path.parents)
    return list(itertools.takewhile(lambda one: os.path.exists(one / "cgroup.procs"), chain))


def _stat(task: str) -> tuple[str, list[str]]:
    name, _, rest = _text(f"/proc/{task}/stat").partition(" (")[2].rpartition(") ")
    return name, rest.split()


def _sleeps(task: str) -> int | None:
    found = _text(f"/proc/{task}/status").partition("\nvoluntary_ctxt_switches:")[2].split()
    return int(found[0]) if found else None


def _threads(pid: int) -> list[int]:
    try:
        return sorted(map(int, os.listdir(f"/proc/{pid}/task")))[:MAX_TASKS]
    except OSError:
        return []


def _text(path: Path | str) -> str:
    try:
        return kernel_file.read(path, most=_MAX_FILE).decode(errors="replace")
    except OSError:
        return ""
