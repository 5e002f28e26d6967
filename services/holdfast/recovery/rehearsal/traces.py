"""Finds out from the times of files what a rehearsed group has read, written and logged."""

import contextlib
import os
import re
import socket
import stat
import time
from collections import Counter, deque
from collections.abc import Iterable, Iterator
from itertools import chain, groupby
from pathlib import Path

from holdfast import clock
from holdfast.kinds.folders.task import printable
from holdfast.local import child_log, proctable
from holdfast.local.mounts import within
from holdfast.local.written import is_named_after, nature_of_file
from holdfast.recovery.rehearsal import tree
from holdfast.recovery.rehearsal.plan import Examination, Plan, Traces
from holdfast.recovery.rehearsal.slice import Slice
from holdfast.wire.behaviour import Behaviour

MOST_LINES, MOST_LOGS, TAIL = 20, 3, 8192
SEARCH_WITHIN = 20.0
_SOFTWARE = ("/etc", "/usr", "/lib")


def use(asked: Examination) -> Traces:
    """Which volumes were used, and where else the service keeps its data.

    Use is reading or writing a file, holding one open, or changing a folder. Mounting is none,
    nor is a look at a folder. Services write all sorts of files to the node, so only those count
    as data that are named like a file on a volume, as `pg_control` or `ibdata1`.
    """
    plan, deadline = asked.plan, clock.monotonic() + SEARCH_WITHIN
    written = {
        path: about.st_size
        for path, copy, about in _written(asked)
        if nature_of_file(path, copy) == "data"
        and not any(within(path, folder) for folder in _SOFTWARE)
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
    elsewhere = min((up for up in data if within(largest, up)), default="")
    unlike = (
        found
        for production in asked.production
        for found in chain(_unlike(asked, production, written), _misnamed(asked, production))
    )
    with contextlib.suppress(TimeoutError):
        return Traces(used=used, elsewhere=elsewhere, unlike=printable(next(unlike, "")))
    return Traces(used=used, elsewhere=elsewhere)


def _unlike(asked: Examination, production: Behaviour, written: Iterable[str]) -> Iterator[str]:
    """Sentences about data of production that the rehearsal has passed over. Raises TimeoutError.

    Without clients a sound service leaves much of its data alone. So a path counts only if this
    node's configuration does not name it, or if something else was used in its place.
    """
    outside, deadline = asked.plan.outside, clock.monotonic() + SEARCH_WITHIN / 2

    def states(path: str) -> Iterator[os.stat_result]:
        with contextlib.suppress(FileNotFoundError, NotADirectoryError):
            yield from (about for _, about in _walk(outside(path), deadline))

    def used(path: str) -> bool:
        return any(_touched(about, asked.since) for about in states(path))

    def passed_over(path: str) -> bool:
        return outside(path).exists() and not used(path)

    def twins(file: Path) -> Iterator[tuple[str, str]]:
        """The file or a folder around it, with what the rehearsal has made instead."""
        yield from ((str(file), one) for one in written if os.path.basename(one) == file.name)
        for path in (file, *file.parents[:-1]):
            renamed = str(path.with_name(path.name.replace(theirs, ours)))
            if theirs and renamed != str(path) and used(renamed):
                yield str(path), renamed
        for folder in file.parents[:-2]:
            for entry, _ in _entries(str(outside(str(folder.parent)))):
                twin = folder.with_name(os.path.basename(entry))
                alike = outside(str(twin / file.relative_to(folder))).is_file()
                # Numbered folders, such as those of segments, follow each other anyway.
                numbered = re.search(r"\d", twin.name)
                new = (about.st_mtime >= asked.since for about in states(str(twin)))
                if alike and not numbered and all(new):
                    yield str(folder), str(twin)

    theirs, ours = (one.partition(".")[0] for one in (production.host_name, socket.gethostname()))
    for file in filter(passed_over, production.held):
        for path, twin in twins(Path(file)):
            if passed_over(path):
                yield f"the service uses {twin}, and production uses {path}"
    for path in filter(passed_over, production.named):
        yield f"the service does not use {path}, which only the owner's configuration names"


def _misnamed(asked: Examination, production: Behaviour) -> Iterator[str]:
    """Yield a sentence for data that the service has named after this node, where it has the same
    under production's name. Raises TimeoutError."""
    theirs, ours = (one.partition(".")[0] for one in (production.host_name, socket.gethostname()))
    deadline = clock.monotonic() + SEARCH_WITHIN / 4
    for _, point in _volumes(asked.plan) if asked.keeps_name and theirs not in ("", ours) else ():
        for path, about in _walk(point, deadline):
            folder, name = os.path.split(path)
            original = os.path.join(folder, name.replace(ours, theirs))
            if is_named_after(ours, name) and about.st_mtime >= asked.since:
                with contextlib.suppress(OSError):
                    if not any(
                        _touched(old, asked.since) for _, old in _walk(Path(original), deadline)
                    ):
                        yield f"the service uses {name}, and production uses {Path(original).name}"


def logs(asked: Examination) -> Traces:
    """The end of the log files that were written last, on the node or on a volume."""
    found = []
    for path, copy, about in _written(asked):
        if _may_explain(path):
            before = os.path.getsize(path) if os.path.isfile(path) else 0
            emptied = before > about.st_size or before > tree.LARGE_LOG
            found.append((about.st_mtime, path, copy, 0 if emptied else before))
    with contextlib.suppress(OSError):
        for _, point in _volumes(asked.plan):
            for copy, about in _walk(point, clock.monotonic() + SEARCH_WITHIN / 4):
                if (
                    stat.S_ISREG(about.st_mode)
                    and about.st_mtime >= asked.since
                    and _may_explain(copy)
                ):
                    found.append((about.st_mtime, copy.removeprefix(str(asked.plan.root)), copy, 0))
    tails = [(path, tail(Path(copy), skipped)) for _, path, copy, skipped in sorted(found)]
    shown = [[f"{path}:", *lines] for path, lines in tails if lines][-MOST_LOGS:]
    return Traces(log=[line for lines in shown for line in lines])


def tail(log: Path, skipped: int = 0) -> list[str]:
    """Its last lines after `skipped` bytes; none if it is no text."""
    end = child_log.tail(log, TAIL, skipped)
    lines = [] if b"\0" in end else end.decode(errors="replace").splitlines()
    # A check that is repeated has the same line logged each time, but for its numbers.
    runs = groupby(filter(str.strip, lines), lambda line: re.sub(r"\d+", "", line))
    return [line for _, run in runs for line in list(run)[-2:]][-MOST_LINES:]


def _may_explain(path: str) -> bool:
    """Return whether the end of a file is shown after a failure, if it is text."""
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
