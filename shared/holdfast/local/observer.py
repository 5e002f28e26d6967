"""Observes which files the processes of control groups write and read on this host's own disks.

Single reads and writes make no event, nor does anything on a volume. So a busy service pays only
where it opens files of the host. The files that stay open are found by `written.of_processes`.
"""

import contextlib
import os
import threading
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import islice

from holdfast.local import cgroup, compared, fanotify, image, mounts, proctable, written
from holdfast.local.cgroup import Cgroup
from holdfast.local.fanotify import ADD, CLOSE_NOWRITE, FILESYSTEM, Event
from holdfast.local.file_trees import is_below
from holdfast.local.threads import in_thread

SHARE, BURST = 0.005, 1.0
"""The part of one processor that the events may take, and the seconds that may be saved up."""
MOST_FOLDERS, FILES_PER_FOLDER, MOST_READ, MOST_REMEMBERED = 512, 4, 512, 4096
MOST_MARKED, MOST_PARENTS = 2000, 16
_WRITES = fanotify.CLOSE_WRITE | fanotify.CREATE | fanotify.MOVED_TO
_READS = CLOSE_NOWRITE | fanotify.EXECUTE
Writes = dict[str, list[str]]
"""By folder, the files that were written last. Each write makes a new list."""


@dataclass(eq=False)
class Watch:
    """What one service has used outside the folders `skip`. The observer's thread adds to it."""

    cgroups: Sequence[Cgroup]
    skip: Sequence[str] = ()
    starting: bool = False
    """Reads are observed on all disks, instead of only in /etc."""
    read: set[str] = field(default_factory=set)
    """Files that the nodes should have alike."""
    read_back: set[str] = field(default_factory=set)
    """Files that were read although they are named like logs. If it writes one, that is data."""
    missed: bool = False
    """Events were lost."""
    _written: Writes = field(default_factory=dict)
    _lock: threading.Lock = field(default_factory=threading.Lock)

    def pids(self) -> set[int]:
        """The service's processes. Raises OSError."""
        return {pid for one in self.cgroups for pid in one.pids()}

    def note(self, path: str, *, wrote: bool) -> None:
        """Keep one use of a file. Of each folder, only the last writes are kept."""
        if not wrote:
            room = MOST_READ if compared.is_setting(path) else MOST_READ // 2
            if len(self.read) < room and compared.is_compared(path):
                self.read.add(path)
            elif len(self.read_back) < MOST_READ and written.is_own_log(path):
                self.read_back.add(path)
        elif written.nature_of(path, lambda: b"\0") != "cache":
            with self._lock:
                folder = os.path.dirname(path)
                if folder in self._written or len(self._written) < MOST_FOLDERS:
                    others = [one for one in self._written.get(folder, []) if one != path]
                    self._written[folder] = [*others, path][-FILES_PER_FOLDER:]
                else:
                    self.missed = True

    def writes(self) -> Writes:
        """The writes that were noted and not yet forgotten."""
        with self._lock:
            return dict(self._written)

    def forget(self, writes: Writes) -> None:
        """Drop a result of `writes`, except for the folders that were written again since."""
        with self._lock:
            self._written = {
                folder: paths
                for folder, paths in self._written.items()
                if paths is not writes.get(folder)
            }

    def take_data(self) -> set[str]:
        """The files with data that were written since the last call. May wait for a disk."""
        self.forget(writes := self.writes())
        return self.data_among(writes)

    def data_among(self, writes: Writes) -> set[str]:
        """Return the written files that hold data. May wait for a disk."""
        files = (path for paths in writes.values() for path in paths)
        return {path for path in files if path in self.read_back or written.is_data(path)}


class Observer:
    """One queue and one thread for all watches. Both begin with the first watch."""

    def __init__(self) -> None:
        self.watches: dict[tuple[str, str], Watch] = {}
        """By group and resource. Call `refresh` after a change."""
        self.problem = ""
        """Why writes may go unseen."""
        self._queue: int | None = None
        self._disks: dict[int, list[mounts.Mount]] = {}
        self._marked: object = None
        self._folders: dict[tuple[int, bytes], str] = {}
        self._owners: dict[int, Watch | None] = {}
        self._lock = threading.Lock()

    def refresh(self) -> None:
        """Follow the watches and the host's mounts. May wait for a disk."""
        with self._lock:
            try:
                self._refresh(list(self.watches.values()))
            except OSError as error:
                self.problem = f"fanotify: {error.strerror}"

    def _refresh(self, watches: list[Watch]) -> None:
        skip = [path for one in watches for path in one.skip]
        disks = own_disks(mounts.read(mounts.host_table()), skip) if watches else []
        starting, root = any(one.starting for one in watches), image.host_root()
        self._folders = {}  # they may have been renamed
        if (disks, starting) == self._marked or (self._queue is None and not watches):
            return
        if self._queue is None:
            self._queue = queue = fanotify.new_queue()
            in_thread(lambda: self._run(queue))
        self._marked, self.problem = (disks, starting), ""
        if not watches:
            for kind in (0, FILESYSTEM):
                fanotify.mark(self._queue, fanotify.FLUSH | kind, 0, "/")
            return
        found = dict[int, list[mounts.Mount]]()
        for disk in disks:
            try:
                if os.path.isdir(point := root + disk.point):
                    # An exec names a short-lived process before its writes, while it still runs.
                    fanotify.mark(self._queue, ADD | FILESYSTEM, _WRITES | fanotify.EXECUTE, point)
                    action = ADD if starting else fanotify.REMOVE
                    fanotify.mark(self._queue, action | FILESYSTEM, CLOSE_NOWRITE, point)
                    found.setdefault(os.statvfs(point).f_fsid, []).append(disk)
            except OSError as error:
                self.problem = f"fanotify on {disk.point}: {error.strerror}"
        self._disks = found
        for folder in islice(_folders_of_etc(root, skip), MOST_MARKED):
            with contextlib.suppress(OSError):
                fanotify.mark(self._queue, ADD, CLOSE_NOWRITE | fanotify.ON_CHILD, folder)

    def _run(self, queue: int) -> None:
        credit, then, used = BURST, time.monotonic(), time.thread_time()
        try:
            while True:
                self._take(list(fanotify.parse(os.read(queue, 1 << 16))))
                now, spent = time.monotonic(), time.thread_time()
                credit = min(BURST, credit + SHARE * (now - then)) - (spent - used)
                then, used = now, spent
                if credit < 0:
                    time.sleep(-credit / SHARE)
        finally:
            self.problem = "the observer has ended"

    def _take(self, events: list[Event]) -> None:
        watches = list(self.watches.values())
        if len(self._owners) + len(self._folders) > MOST_REMEMBERED:
            self._owners, self._folders = {}, {}
        # A process of another PID namespace has the number 0.
        for pid in {one.pid for one in events} - {0}:
            with contextlib.suppress(OSError):  # one that has ended keeps its last owner
                self._owners[pid] = _owner(pid, watches)
        for event in events:
            if event.mask & fanotify.OVERFLOW:
                for one in watches:
                    one.missed = True
            elif (watch := self._owners.get(event.pid)) and (folder := self._folder(event)):
                path = os.path.join(folder, os.fsdecode(event.name))
                # The kernel merges the events of one file.
                for kind in () if is_below(path, watch.skip) else (_READS, _WRITES):
                    if event.mask & kind:
                        watch.note(path, wrote=kind == _WRITES)

    def _folder(self, event: Event) -> str:
        key, known = (event.disk, event.folder), self._folders
        for mount in () if key in known else self._disks.get(event.disk, ()):
            try:
                path = fanotify.path_of(event.folder, image.host_root() + mount.point)
            except PermissionError as error:
                self.problem = f"open_by_handle_at: {error.strerror}"
            except OSError:
                break  # the folder is gone
            else:
                if mounts.within(path, mount.point):
                    known.setdefault(key, path)
        return known.get(key, "")


def own_disks(table: Sequence[mounts.Mount], skip: Sequence[str]) -> list[mounts.Mount]:
    """The mounts of the disks that stay with the host, whole file systems first. Pure."""

    def stays(one: mounts.Mount) -> bool:
        passing = one.type == "overlay" or one.source.startswith(mounts.OF_VOLUMES) or one.read_only
        elsewhere = is_below(one.point, [*skip, *written.SYSTEM])
        return one.type in written.DISKS and not passing and not elsewhere

    found = [one for one in table if one.point == "/" or stays(one)]
    return sorted(found, key=lambda one: len(one.root))


def _folders_of_etc(root: str, skip: Sequence[str]) -> Iterator[str]:
    """Without /etc itself, where every program reads at its start."""
    for folder, inner, _ in os.walk(f"{root}/etc"):
        path = folder.removeprefix(root)
        inner[:] = [
            name
            for name in inner
            if f"{path}/{name}" not in skip and compared.is_compared(f"{path}/{name}")
        ]
        yield from (f"{folder}/{name}" for name in inner)


def _owner(pid: int, watches: list[Watch]) -> Watch | None:
    """A login session belongs to the service that has opened it. Raises OSError."""
    for _ in range(MOST_PARENTS):
        if not (name := cgroup.name_of(pid)):
            raise ProcessLookupError
        path = f"{cgroup.top()}{name}"
        for watch in watches:
            if any(mounts.within(path, str(one.path)) for one in watch.cgroups):
                return watch
        if "/user.slice/" not in name or (stat := proctable.read(pid)) is None:
            break
        pid = stat.parent
    return None
