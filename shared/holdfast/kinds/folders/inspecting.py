"""Finds what keeps folders from moving whole: their place, and others who write to them."""

import contextlib
import os
import re
import shlex
import stat
from collections.abc import Iterator, Sequence
from pathlib import Path

from holdfast.kinds.filesystem import files, namespaces
from holdfast.kinds.folders import reaching
from holdfast.local import mounts, proctable
from holdfast.local.mounts import Mount

_SOFTWARE = ("/bin", "/boot", "/dev", "/etc", "/lib", "/proc", "/run", "/sbin", "/sys", "/usr")
NOT_DATA = (*_SOFTWARE, "/tmp", "/var/cache", "/var/log", "/var/tmp")  # noqa: S108
_SHARED = ("/home", "/mnt", "/opt", "/root", "/srv", "/usr/local", "/var/lib", "/var/spool")
_HOLDFAST = ("/etc/holdfast", "/opt/holdfast", "/var/lib/holdfast", "/var/lib/docker/volumes")
_RUNS_OTHERS = re.compile(
    r"(holdfast.*|systemd-.*|sshd?(@.*)?|.*getty@.*|user@.*|crond?|anacron|atd|docker|containerd)"
    r"\.service"
)
"""Units of the host, which must not move with a service."""
_Held = dict[int, set[tuple[str, str]]]
"""By inode: the device and the process of each file through which a process can write."""


def unmovable(path: str) -> str:
    """Why a folder cannot be renamed and mounted over as a whole; "" if it can."""
    table = mounts.read()
    if not path.isprintable():
        return f"{path} has a name that the cluster file cannot hold: rename it"
    if not os.path.isdir(path) or os.path.islink(path):
        return f"{path} is not a folder: give the service a folder around it"
    if holds_others(path):
        return f"{path} also holds the files of others: give the service a folder of its own"
    if mounts.at(table, path):
        return f"{path} is a mount point: mount that disk one level up, with the data in a folder"
    if inner := mounts.below(table, path):
        return f"{inner[0].point} is mounted within {path}: mount it elsewhere, and link to it"
    return ""


def holds_others(path: str) -> bool:
    """Return whether a folder is, or contains, one that many programs share. Pure."""
    return any(mounts.within(one, path) for one in (*NOT_DATA, *_SHARED, *_HOLDFAST))


def writers(
    paths: Sequence[str], but: Sequence[int] = (), *, through_parents: bool = True
) -> list[str]:
    """Who could write to these folders after their move, in words.

    `but`: processes whose control groups are left out. Without `through_parents`, the mount of a
    folder above does not count.
    """
    own = tuple(filter(None, map(_cgroup, map(str, but))))
    host, spaces = mounts.read(), namespaces.find()
    tables = {one.viewer or str(min(one.pids)): one.table for one in spaces if one.pids}
    everywhere = [one for table in tables.values() for one in table]
    homes = {path: home for path in paths if (home := mounts.holding(host, path))}
    found = []
    for path, home in homes.items():
        following = reaching.following(home, everywhere)
        for pid, table in tables.items():
            if pid == "self" or not _cgroup(pid).startswith(own):
                found += [
                    _of_mount(path, home, one, pid)
                    for one in reaching.bypasses(path, home, table, following)
                    if not reaching.inherited(one, home, table, host)
                    if through_parents or mounts.within(one.root, reaching.on_disk(path, home))
                ]
    # Files on other file systems are not even looked at, since their server may be dead.
    devices = {home.device for home in homes.values()}
    harmless = {one.id for one in everywhere if one.device not in devices or one.read_only}
    held = _held(own, harmless)
    named = dict[str, str]()
    for path in paths:
        for file, pids in _among(path, held):
            named |= {pid: file for pid in pids if pid not in named}
    return found + [f"{_who(pid)} uses {file}: {_cure(pid)}" for pid, file in named.items()]


def _of_mount(path: str, home: Mount, mount: Mount, pid: str) -> str:
    where = mount.point if pid == "self" else f"{mount.point} for {_who(pid)}"
    cure = "unmount that first" if pid == "self" else _cure(pid)
    if mounts.within(mount.root, reaching.on_disk(path, home)):
        return f"{path} is also mounted at {where}: {cure}"
    return (
        f"a folder above {path} is mounted at {where}, and would not show the volume: {cure}, or "
        "make that mount read-only or `rslave`"
    )


def _who(pid: str) -> str:
    name, unit = _text(pid, "comm") or "a program", unit_of(_cgroup(pid))
    return f"{name} (process {pid}{unit and f' of {unit}'})"


def _cure(pid: str) -> str:
    unit = unit_of(_cgroup(pid))
    if not unit.endswith(".service") or _RUNS_OTHERS.fullmatch(unit):
        return "end that first"
    return f"add `--with {shlex.quote(unit)}` if it belongs to the service; else end that first"


def unit_of(cgroup: str) -> str:
    """The system's unit that a text of /proc/PID/cgroup names; "" if none. Pure."""
    found = re.search(r"(?m)^\d+:(?:name=systemd)?:(?:/[^/\n]+\.slice)*/([^/\n]+)", cgroup)
    return found[1] if found and found[1].endswith((".service", ".scope")) else ""


def _cgroup(pid: str) -> str:
    return (text := _text(pid, "cgroup")) and f"{text}/"


def _text(pid: str, name: str) -> str:
    try:
        return Path("/proc", pid, name).read_text("utf-8", "replace").strip()
    except OSError:
        return ""


def _held(own: tuple[str, ...], harmless: set[int]) -> _Held:
    found: _Held = {}
    for pid in filter(str.isdecimal, os.listdir("/proc")):
        if _cgroup(pid).startswith(own):
            continue
        with files.unless_gone():
            for link in _writable(int(pid)):
                if file := files.opened(link, harmless):
                    found.setdefault(file.inode, set()).add((file.device, pid))
    return found


def _writable(pid: int) -> Iterator[str]:
    """The links to its working and root folders, and to what it has open or mapped for writing."""
    yield from proctable.open_for_writing(pid)
    maps = ""
    for thread in proctable.threads(pid):
        yield from (f"/proc/{thread}/cwd", f"/proc/{thread}/root")
        with files.unless_gone():
            if not maps:  # a main thread that has ended shows none
                maps = files.read(f"/proc/{thread}/maps")
                for span in re.finditer(r"(?m)^(\w+)-(\w+) .w.s ", maps):
                    yield f"/proc/{thread}/map_files/{int(span[1], 16):x}-{int(span[2], 16):x}"


def _among(path: str, held: _Held) -> Iterator[tuple[str, list[str]]]:
    """The held files and folders within a folder, with their holders. Raises OSError."""
    waiting, mounted = [path], {one.point for one in mounts.below(mounts.read(), path)}
    while waiting:
        with contextlib.suppress(FileNotFoundError, NotADirectoryError):
            about = os.lstat(file := waiting.pop())
            device = f"{os.major(about.st_dev)}:{os.minor(about.st_dev)}"
            yield file, sorted(pid for on, pid in held.get(about.st_ino, ()) if on == device)
            if stat.S_ISDIR(about.st_mode):
                # The listing has the inodes, which spares the stopped service a stat of each file.
                with os.scandir(file) as entries:
                    waiting += [
                        one.path
                        for one in entries
                        if one.path not in mounted
                        and (one.inode() in held or one.is_dir(follow_symlinks=False))
                    ]
