"""Finds what keeps folders from moving whole: their place, and others who write to them."""

import contextlib
import os
import stat
from collections.abc import Iterator, Sequence
from pathlib import Path

from holdfast.kinds.filesystem import users
from holdfast.local import mounts

_SOFTWARE = ("/bin", "/boot", "/dev", "/etc", "/lib", "/proc", "/run", "/sbin", "/sys", "/usr")
NOT_DATA = (*_SOFTWARE, "/tmp", "/var/cache", "/var/log", "/var/tmp")  # noqa: S108
_SHARED = ("/home", "/mnt", "/opt", "/root", "/srv", "/usr/local", "/var/lib", "/var/spool")
_HOLDFAST = ("/etc/holdfast", "/opt/holdfast", "/var/lib/holdfast", "/var/lib/docker/volumes")


def unmovable(path: str) -> str:
    """Why a folder cannot be renamed and mounted over as a whole; "" if it can."""
    table = mounts.read()
    if not path.isprintable():
        return f"{path} has a name that the cluster file cannot hold: rename it"
    if not os.path.isdir(path) or os.path.islink(path):
        return f"{path} is not a folder: give the service a folder around it"
    if any(mounts.within(one, path) for one in (*NOT_DATA, *_SHARED, *_HOLDFAST)):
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
    return [f"{one}: end that first" for one in found]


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
