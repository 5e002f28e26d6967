"""What running processes listen on, and where they write."""

import contextlib
import os
import socket
import stat
from collections.abc import Iterable
from pathlib import Path, PurePosixPath

import psutil

from holdfast.console.protect.draft import Listener
from holdfast.errors import HoldfastError
from holdfast.local import mounts

SYSTEM = ("/dev", "/proc", "/sys", "/run", "/var/run")
_EXPENDABLE = (*SYSTEM, "/tmp", "/var/tmp", "/var/log", "/var/cache")  # noqa: S108
_DATA = ("/var/lib", "/var/spool", "/srv")
_RUNNERS = ("conmon", "docker", "docker-compose", "nerdctl", "podman", "podman-compose")
_EPHEMERAL = Path("/proc/sys/net/ipv4/ip_local_port_range")


def inspect(pids: Iterable[int]) -> tuple[list[Listener], list[str]]:
    """Their ports and their data folders. Raises HoldfastError."""
    listeners, folders = set[Listener](), set[str]()
    try:
        for pid in pids:
            with contextlib.suppress(psutil.NoSuchProcess):
                process = psutil.Process(pid)
                listeners.update(_listeners(process))
                folders.update(_folders(process))
    except psutil.AccessDenied as error:
        raise HoldfastError(
            "its open files cannot be read", place=f"process {error.pid}", cure="run this as root"
        ) from error
    # A port that the kernel chose is another one after a restart.
    low, high = map(int, _EPHEMERAL.read_text("ascii").split())
    return sorted(one for one in listeners if not low <= one.port <= high), outermost(folders)


def family(pid: int) -> list[int]:
    """A process and its descendants."""
    try:
        return [pid, *(child.pid for child in psutil.Process(pid).children(recursive=True))]
    except psutil.NoSuchProcess:
        return []


def container_runners(pids: Iterable[int]) -> list[psutil.Process]:
    """Those of the processes that run a container, as an engine's client or its monitor."""
    found = []
    for pid in pids:
        with contextlib.suppress(psutil.NoSuchProcess):
            if (process := psutil.Process(pid)).name() in _RUNNERS:
                found.append(process)
    return found


def below(path: str, folders: Iterable[str]) -> bool:
    """Whether a path is one of these folders, or lies in one."""
    return any(PurePosixPath(path).is_relative_to(folder) for folder in folders)


def outermost(paths: Iterable[str]) -> list[str]:
    """Without those that lie in another one."""
    kept: list[str] = []
    for path in sorted(paths):
        if not below(path, kept):
            kept.append(path)
    return kept


def _listeners(process: psutil.Process) -> list[Listener]:
    return [
        Listener(one.laddr.port, "udp" if one.type == socket.SOCK_DGRAM else "tcp", one.laddr.ip)
        for one in process.net_connections("inet")
        if one.status in (psutil.CONN_LISTEN, psutil.CONN_NONE) and one.laddr and not one.raddr
    ]


def _folders(process: psutil.Process) -> list[str]:
    """By this host's paths: the process may see its files elsewhere, in a mount namespace."""
    proc = Path(f"/proc/{process.pid}")
    try:
        tables = mounts.read(proc / "mountinfo"), mounts.read()
        files = [_paths(link, *tables) for link in (proc / "fd").iterdir() if _written(link)]
    except PermissionError as error:
        raise psutil.AccessDenied(process.pid) from error
    except OSError as error:
        raise psutil.NoSuchProcess(process.pid) from error
    kept = [paths[-1] for paths in files if paths and not below(paths[0], _EXPENDABLE)]
    found = [str(PurePosixPath(path).parent) for path in kept]
    # Some, Redis for one, open their files only to save, but work in their data folder.
    home = _paths(proc / "cwd", *tables)
    return [*found, home[-1]] if any(below(path, _DATA) for path in home) else found


def _written(link: Path) -> bool:
    """Whether a descriptor is of a regular file that is open for writing."""
    try:
        return bool(link.lstat().st_mode & stat.S_IWUSR) and stat.S_ISREG(link.stat().st_mode)
    except FileNotFoundError:  # closed meanwhile
        return False


def _paths(link: Path, theirs: list[mounts.Mount], ours: list[mounts.Mount]) -> list[str]:
    """A file's path for its process, and its path on this host; empty if it has none here."""
    try:
        inside, file = str(link.readlink()), link.stat()
    except FileNotFoundError:
        return []
    candidates = [inside]
    if (mount := mounts.holding(theirs, inside)) is not None:
        within = PurePosixPath(mount.root, os.path.relpath(inside, mount.point))
        candidates += [
            str(PurePosixPath(one.point) / within.relative_to(one.root))
            for one in ours
            if one.device == mount.device and within.is_relative_to(one.root)
        ]
    for path in candidates:
        with contextlib.suppress(OSError):
            if os.path.samestat(os.stat(path), file):
                return [inside, path]
    return []
