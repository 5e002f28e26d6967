"""What /proc says of processes. Only `environment` may hang, with a process that hangs."""

import os
from dataclasses import dataclass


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
    """Where a live process stands: its name, its parent's pid, its process group."""

    process: Process
    name: str
    parent: int
    group: int


Table = dict[int, Stat]
"""By pid."""


def read(pid: int) -> Stat | None:
    """None if there is no such process, or only its zombie."""
    try:
        fd = os.open(f"/proc/{pid}/stat", os.O_RDONLY | os.O_CLOEXEC)
    except (FileNotFoundError, ProcessLookupError):
        return None
    try:
        text = os.read(fd, 4096).decode(errors="replace")
    except ProcessLookupError:
        return None
    finally:
        os.close(fd)
    # The name may itself hold spaces and parentheses: the fields begin after the last one.
    before, _, after = text.rpartition(")")
    fields = after.split()
    # A leader whose main thread ended is shown as a zombie while its other threads run on.
    if fields[0] in "ZX" and int(fields[17]) <= 1:
        return None
    name = before.partition("(")[2]
    return Stat(Process(pid, int(fields[19])), name, int(fields[1]), int(fields[2]))


def table() -> Table:
    """All live processes of this machine."""
    stats = (read(int(name)) for name in os.listdir("/proc") if name.isdecimal())
    return {stat.process.pid: stat for stat in stats if stat is not None}


def environment(pid: int) -> list[bytes]:
    """What it was started with, unless it wrote over that; empty if it is not ours to read."""
    try:
        with open(f"/proc/{pid}/environ", "rb") as file:
            return file.read().split(b"\0")
    except OSError:
        return []
