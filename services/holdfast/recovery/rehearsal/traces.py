"""Finds out from the times of files what a rehearsed group has read, written and logged."""

import contextlib
import os
import stat
import time
from collections import Counter, deque
from collections.abc import Iterator
from pathlib import Path

from holdfast import clock
from holdfast.local import child_log, proctable
from holdfast.local.mounts import within
from holdfast.recovery.rehearsal import tree
from holdfast.recovery.rehearsal.plan import Examination, Plan, Traces
from holdfast.recovery.rehearsal.slice import Slice

MOST_LINES, MOST_LOGS, TAIL = 20, 3, 8192
SEARCH_WITHIN = 20.0
_NO_DATA = ("/etc", "/usr", "/lib", "/var/cache", "/var/lib/dpkg", "/var/lib/systemd")


def use(asked: Examination) -> Traces:
    """Which volumes were used, and where else the service keeps its data.

    Use is reading or writing a file, holding one open, or changing a folder. Mounting is none,
    nor is a look at a folder. Services write all sorts of files to the node, so only those count
    as data that are named like a file on a volume, as `pg_control` or `ibdata1`.
    """
    plan, deadline = asked.plan, clock.monotonic() + SEARCH_WITHIN
    written = {
        path: about.st_size
        for path, _, about in _written(asked)
        if not (_is_log(path) or path.endswith((".pid", ".lock")))
        and not any(within(path, folder) for folder in _NO_DATA)
    }
    names, namesakes = set(map(os.path.basename, written)), set[str]()

    def search(point: Path) -> bool | None:
        try:
            for path, about in _walk(point, deadline):
                if _touched(about, asked.since):
                    return True
                if stat.S_ISREG(about.st_mode) and (name := os.path.basename(path)) in names:
                    namesakes.add(name)
        except TimeoutError:
            return None
        return False

    held = _open_devices(plan)
    used = {name: os.stat(point).st_dev in held or search(point) for name, point in _volumes(plan)}
    data = Counter[str]()
    for path, size in written.items():
        if size and os.path.basename(path) in namesakes:
            data[os.path.dirname(path)] += size
    largest = max(data, key=data.__getitem__, default="")
    return Traces(used=used, elsewhere=min((up for up in data if within(largest, up)), default=""))


def logs(asked: Examination) -> Traces:
    """The end of the log files that were written last, on the node or on a volume."""
    found = []
    for path, copy, about in _written(asked):
        if _is_log(path):
            before = os.path.getsize(path) if os.path.isfile(path) else 0
            emptied = before > about.st_size or before > tree.LARGE_LOG
            found.append((about.st_mtime, path, copy, 0 if emptied else before))
    with contextlib.suppress(OSError):
        for _, point in _volumes(asked.plan):
            for copy, about in _walk(point, clock.monotonic() + SEARCH_WITHIN / 4):
                if stat.S_ISREG(about.st_mode) and about.st_mtime >= asked.since and _is_log(copy):
                    found.append((about.st_mtime, copy.removeprefix(str(asked.plan.root)), copy, 0))
    tails = [(path, tail(Path(copy), skipped)) for _, path, copy, skipped in sorted(found)]
    shown = [[f"{path}:", *lines] for path, lines in tails if lines][-MOST_LOGS:]
    return Traces(log=[line for lines in shown for line in lines])


def tail(log: Path, skipped: int = 0) -> list[str]:
    """Its last lines after `skipped` bytes; none if it is no text."""
    end = child_log.tail(log, TAIL, skipped)
    lines = [] if b"\0" in end else end.decode(errors="replace").splitlines()
    return [line for line in lines if line.strip()][-MOST_LINES:]


def _is_log(path: str) -> bool:
    return path.endswith((".log", ".err", "_log")) or within(path, "/var/log")


def _volumes(plan: Plan) -> Iterator[tuple[str, Path]]:
    for one in plan.mounts:
        if one.filesystem and one.filesystem.volume:
            yield one.filesystem.volume, plan.outside(one.filesystem.mountpoint)


def _written(asked: Examination) -> Iterator[tuple[str, str, os.stat_result]]:
    """Each file of the node that was written: its path, that of its copy, and the copy's state."""
    for point, upper in tree.written(asked.plan):
        for copy, about in _walk(upper, clock.monotonic() + SEARCH_WITHIN):
            if stat.S_ISREG(about.st_mode) and about.st_mtime >= asked.since:
                yield os.path.join(point, os.path.relpath(copy, upper)), copy, about


def _touched(about: os.stat_result, since: float) -> bool:
    # A time in the future was set by an owner whose clock is ahead.
    times = [about.st_mtime, *([about.st_atime] if stat.S_ISREG(about.st_mode) else [])]
    return any(since <= one <= time.time() for one in times)


def _walk(top: Path, deadline: float) -> Iterator[tuple[str, os.stat_result]]:
    """All of one file system below a folder, the upper levels first. Raises TimeoutError."""
    first = os.lstat(top)
    waiting = deque([str(top)])
    yield str(top), first
    while waiting:
        for path, about in _entries(waiting.popleft()):
            if clock.monotonic() > deadline:
                raise TimeoutError
            if about.st_dev == first.st_dev:
                yield path, about
                if stat.S_ISDIR(about.st_mode):
                    waiting.append(path)


def _entries(folder: str) -> Iterator[tuple[str, os.stat_result]]:
    with contextlib.suppress(FileNotFoundError, NotADirectoryError), os.scandir(folder) as entries:
        for entry in entries:
            with contextlib.suppress(FileNotFoundError):
                yield entry.path, entry.stat(follow_symlinks=False)


def _open_devices(plan: Plan) -> set[int]:
    """The file systems on which the rehearsal's processes have a regular file open."""
    found = set()
    for pid in Slice(plan.id).whole.pids():
        with contextlib.suppress(OSError):
            for link in map(Path, proctable.descriptors(pid)):
                with contextlib.suppress(OSError):
                    if stat.S_ISREG((about := link.stat()).st_mode):
                        found.add(about.st_dev)
    return found
