"""The process table, read from /proc. `arguments` and `environment` hang with a hung process."""

import contextlib
import os
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from stat import S_IWUSR
lazy import ctypes

from holdfast.local import kernel_file
from holdfast.local.absent import may_be_absent

DESCRIPTORS, FOLDERS = 2, 3
_KCMP = {"x86_64": 312, "aarch64": 272, "riscv64": 272, "ppc64le": 354, "s390x": 343}


@dataclass(frozen=True, slots=True)
class Process:
    """One process, surely the same one: pids are reused, pid and start ticks are not."""

    pid: int
    ticks: int

    @property
    def instance(self) -> str:
        """`pid:start ticks`."""
        return f"{self.pid}:{self.ticks}"


@dataclass(frozen=True, slots=True)
class Stat:
    """A line of /proc/PID/stat. `dead`: only the zombie is left."""

    process: Process
    name: str
    parent: int
    group: int
    session: int
    dead: bool


Table = dict[int, Stat]
"""By pid."""


def parse(text: str) -> Stat:
    """Raises ValueError. Pure."""
    pid, _, rest = text.partition(" (")
    # The name may itself hold spaces and parentheses: the fields begin after the last one.
    name, _, rest = rest.rpartition(") ")
    fields = rest.split()
    if len(fields) < 20:
        raise ValueError(f"not a process state: {text[:80]!r}")
    # A leader whose main thread ended is shown as a zombie while its other threads run on.
    dead = fields[0] in ("Z", "X", "x") and int(fields[17]) <= 1
    parent, group, session = map(int, fields[1:4])
    return Stat(Process(int(pid), int(fields[19])), name, parent, group, session, dead)


def stat(pid: int) -> Stat:
    """Also of a zombie. Raises FileNotFoundError or ProcessLookupError if there is no process."""
    return parse(kernel_file.read(f"/proc/{pid}/stat", most=4096).decode(errors="replace"))


def start_ticks(pid: int) -> int:
    """When a process started, in clock ticks since boot. Raises as `stat` does."""
    return stat(pid).process.ticks


def read(pid: int) -> Stat | None:
    """None if there is no such process, or only its zombie."""
    try:
        found = stat(pid)
    except FileNotFoundError, ProcessLookupError:
        return None
    return None if found.dead else found


def thread_state(pid: int, thread: int) -> bytes:
    """The kernel's letter for the state of a thread. Empty if that cannot be read."""
    with contextlib.suppress(OSError):
        line = kernel_file.read(f"/proc/{pid}/task/{thread}/stat", most=4096)
        return line.rpartition(b") ")[2][:1]
    return b""


def busy(pid: int) -> bool:
    """Whether the main thread of a process runs, or waits for a processor or for storage."""
    return thread_state(pid, pid) in (b"R", b"D")


def pids() -> list[int]:
    """Of all processes that this one may see, zombies included."""
    return [int(name) for name in os.listdir("/proc") if name.isdecimal()]


def table() -> Table:
    """All live processes of this machine."""
    return {pid: found for pid in pids() if (found := read(pid)) is not None}


def family(roots: Iterable[int]) -> Table:
    """These processes and their descendants, without a look at any other.

    All processes, on a kernel that does not list children (CONFIG_PROC_CHILDREN).
    """
    if not os.path.exists("/proc/thread-self/children"):
        return table()
    found: Table = {}
    waiting = list(roots)
    while waiting:
        pid = waiting.pop()
        if pid not in found and (one := read(pid)) is not None:
            found[pid] = one
            children = _children(pid)
            # The kernel may skip a child while another one ends.
            waiting += {*children, *_children(pid)} if children else ()
    return found


def _children(pid: int) -> list[int]:
    """The kernel lists a child under the thread that made it."""
    found: list[int] = []
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        for thread in os.listdir(f"/proc/{pid}/task"):
            with (
                contextlib.suppress(FileNotFoundError, ProcessLookupError),
                open(f"/proc/{pid}/task/{thread}/children", "rb", buffering=0) as file,
            ):
                found += map(int, file.read().split())
    return found


def threads(pid: int) -> list[int]:
    """Each has an entry in /proc. Raises OSError if that cannot be told."""
    with may_be_absent(or_forbidden=True):
        return list(map(int, os.listdir(f"/proc/{pid}/task")))
    return []


def shares(one: int, other: int, what: int) -> bool:
    """Whether the kernel says that two threads share their DESCRIPTORS, or their FOLDERS."""
    if not one or (call := _KCMP.get(os.uname().machine)) is None:
        return False
    return bool(ctypes.CDLL(None).syscall(*map(ctypes.c_long, (call, one, other, what, 0, 0))) == 0)


def open_for_writing(pid: int) -> Iterator[str]:
    """Those of `descriptors` that have write access."""
    for link in descriptors(pid):
        with may_be_absent(or_forbidden=True):
            if os.lstat(link).st_mode & S_IWUSR:
                yield link


def descriptors(pid: int) -> Iterator[str]:
    """The links to the descriptors of a process. Raises OSError if that cannot be told.

    A thread may have descriptors of its own, and a main thread that has ended shows none.
    """
    last = 0
    for thread in threads(pid):
        if shares(last, thread, DESCRIPTORS):
            continue
        with may_be_absent(or_forbidden=True):
            yield from (f"/proc/{thread}/fd/{one}" for one in os.listdir(f"/proc/{thread}/fd"))
            last = thread


def name(pid: int) -> str:
    """The kernel's short name of a process. Raises OSError."""
    return stat(pid).name


def arguments(pid: int) -> list[str]:
    """The command line of a process. Raises OSError."""
    with open(f"/proc/{pid}/cmdline", "rb") as file:
        line = os.fsdecode(file.read())
    return line.removesuffix("\0").split("\0") if line else []


def environment(pid: int) -> list[bytes]:
    """What it was started with, unless it wrote over that; empty if it is not ours to read."""
    with may_be_absent(or_forbidden=True), open(f"/proc/{pid}/environ", "rb") as file:
        return file.read().split(b"\0")
    return []
