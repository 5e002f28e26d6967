"""Measures folders before their move, and finds what would keep them from moving whole."""

import contextlib
import os
import shutil
import stat
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from holdfast.kinds.filesystem import users
from holdfast.kinds.folders.copying import walk
from holdfast.kinds.folders.task import KEPT, Measured
from holdfast.local import mounts

CHANGING_WITHIN = 120.0
"""Seconds: a file written more recently is expected to be a part of the last pass."""
MOST_NAMED = 10
_SOFTWARE = ("/bin", "/boot", "/dev", "/etc", "/lib", "/proc", "/run", "/sbin", "/sys", "/usr")
_NOT_DATA = (*_SOFTWARE, "/tmp", "/var/cache", "/var/log", "/var/tmp")  # noqa: S108
_SHARED = ("/home", "/mnt", "/opt", "/root", "/srv", "/usr/local", "/var/lib", "/var/spool")
_HOLDFAST = ("/etc/holdfast", "/opt/holdfast", "/var/lib/holdfast", "/var/lib/docker/volumes")


def unmovable(path: str) -> str:
    """Why a folder cannot be renamed and mounted over as a whole; "" if it can."""
    table = mounts.read()
    if not os.path.isdir(path) or os.path.islink(path):
        return f"{path} is not a folder: give the service a folder around it"
    if any(mounts.within(one, path) for one in (*_NOT_DATA, *_SHARED, *_HOLDFAST)):
        return f"{path} also holds the files of others: give the service a folder of its own"
    if mounts.at(table, path):
        return f"{path} is a mount point: mount that disk one level up, with the data in a folder"
    if inner := mounts.below(table, path):
        return f"{inner[0].point} is mounted within {path}: mount it elsewhere, and link to it"
    return ""


def writers(paths: Sequence[str], but: Sequence[int] = ()) -> list[str]:
    """Who could write to these folders after their move, in words.

    `but`: processes whose control groups are left out.
    """
    own = tuple(filter(None, map(_cgroup, map(str, but))))
    table, found = mounts.read(), []
    places = [(path, *place) for path in paths if (place := _place(table, path))]
    for pid, theirs in users.tables().values():
        if pid != "self" and _cgroup(pid).startswith(own):
            continue
        for path, device, root in places:
            found += [
                f"{path} is also mounted at {one.point}" + f" for process {pid}" * (pid != "self")
                for one in theirs
                if one.device == device and mounts.within(one.root, root) and not one.read_only
            ]
    for pid in filter(str.isdecimal, os.listdir("/proc")):
        with contextlib.suppress(OSError):  # it ended just now
            used = (one for one in _writable(pid) for path in paths if _lies_in(pid, one, path))
            if (file := next(used, "")) and not _cgroup(pid).startswith(own):
                name = Path(f"/proc/{pid}/comm").read_text("utf-8", "replace").strip()
                found.append(f"{name} (process {pid}) uses {file}")
    return found


def _lies_in(pid: str, file: str, path: str) -> bool:
    """Whether a process's file is in a folder. A container has other files under the same names."""
    return mounts.within(file, path) and os.path.samefile(f"/proc/{pid}/root{path}", path)


def _place(table: list[mounts.Mount], path: str) -> tuple[str, str] | None:
    """The device of a folder's file system, and the folder's path on it."""
    mount = mounts.holding(table, path)
    if mount is None:
        return None
    return mount.device, os.path.normpath(Path(mount.root, os.path.relpath(path, mount.point)))


def _cgroup(pid: str) -> str:
    try:
        return Path(f"/proc/{pid}/cgroup").read_text("utf-8", "replace").strip() + "/"
    except OSError:
        return ""


def _writable(pid: str) -> Iterator[str]:
    """Its working directory, and the files that it has open or mapped for writing.

    Only names are read, since any file system may hang.
    """
    process = Path("/proc", pid)
    yield os.readlink(process / "cwd")
    for link in (process / "fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            if link.lstat().st_mode & stat.S_IWUSR:
                yield os.readlink(link)
    for line in (process / "maps").read_text("utf-8", "surrogateescape").splitlines():
        fields = line.split(maxsplit=5)
        if len(fields) == 6 and fields[1][1::2] == "ws":
            yield fields[5]


def measure(given: Sequence[str], service: Sequence[int], *, follow: bool) -> Measured:
    """`service`: its processes. `follow`: folders that links lead to are data, too."""
    tree = _Tree()
    waiting = sorted(map(os.path.realpath, given))
    while waiting:
        path = waiting.pop(0)
        if any(mounts.within(path, done) for done in tree.used):
            continue
        if why := unmovable(path):
            tree.unmovable.append(why)
        else:
            links = tree.add(path)
            waiting += tree.linked_folders(links) if follow else []
    paths = list(tree.used)
    problems = [f"{one}: end it first" for one in writers(paths, service)]
    problems += [f"{p}{KEPT} exists: move it away" for p in paths if os.path.lexists(p + KEPT)]
    if shutil.which("rsync") is None:
        problems.append("rsync is not installed on this node: install it")
    return tree.measured(problems)


class _Tree:
    """What was found in the folders so far."""

    def __init__(self) -> None:
        self.used: dict[str, int] = {}
        self.unmovable: list[str] = []
        self._counts: dict[str, tuple[int, int]] = {}
        """By folder: its entries, and the bytes of its changing files."""
        self._owners = set[tuple[int, int]]()
        self._outside: dict[str, str] = {}

    def add(self, path: str) -> list[str]:
        """Measure a folder in place of those within it; its links."""
        for inner in [one for one in self.used if mounts.within(one, path)]:
            del self.used[inner], self._counts[inner]
        top, recent = os.stat(path), time.time() - CHANGING_WITHIN
        self._owners.add((top.st_uid, top.st_gid))
        used, entries, changing, links = 0, 0, 0, []
        for name, about in walk(path):
            share = about.st_nlink if stat.S_ISREG(about.st_mode) else 1
            used, entries = used + 512 * about.st_blocks // max(share, 1), entries + 1
            changing += about.st_size if about.st_ctime > recent else 0
            self._owners.add((about.st_uid, about.st_gid))
            if stat.S_ISLNK(about.st_mode):
                links.append(f"{path}/{name}")
        self.used[path], self._counts[path] = used, (entries, changing)
        return links

    def linked_folders(self, links: list[str]) -> list[str]:
        """The local data folders that links lead to, as PostgreSQL's `pg_wal` may."""
        found, table = [], mounts.read()
        for link in links:
            target = os.path.realpath(link)
            mount = mounts.holding(table, target)
            if any(mounts.within(target, one) for one in _NOT_DATA) or not os.path.exists(target):
                continue
            if os.path.isdir(target) and not (mount and mounts.is_shared_storage(mount.type)):
                found.append(target)
            else:
                self._outside[link] = target
        return found

    def measured(self, problems: list[str]) -> Measured:
        """The result."""
        warnings = [
            f"{link} leads to {target}, which is not moved"
            for link, target in self._outside.items()
            if not any(mounts.within(target, path) for path in self.used)
        ]
        return Measured(
            used=dict(sorted(self.used.items())),
            files=sum(entries for entries, _ in self._counts.values()),
            changing=sum(changing for _, changing in self._counts.values()),
            users=sorted({user for user, _ in self._owners}),
            groups=sorted({group for _, group in self._owners}),
            unmovable=list(dict.fromkeys(self.unmovable))[:MOST_NAMED],
            problems=problems[:MOST_NAMED],
            warnings=warnings[:MOST_NAMED],
        )
