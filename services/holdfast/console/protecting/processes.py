"""What running processes listen on, and where they write."""

import contextlib
import socket
from collections.abc import Iterable
from pathlib import Path, PurePosixPath

import psutil

from holdfast.console.protecting.found import Listener
from holdfast.errors import HoldfastError

SYSTEM = ("/dev", "/proc", "/sys", "/run", "/var/run")
_EXPENDABLE = (*SYSTEM, "/tmp", "/var/tmp", "/var/log", "/var/cache")  # noqa: S108
_DATA = ("/var/lib", "/var/spool", "/srv")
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
    files = [one.path for one in process.open_files() if one.mode != "r"]
    found = [str(PurePosixPath(path).parent) for path in files if not below(path, _EXPENDABLE)]
    # Some, Redis for one, open their files only to save, but work in their data folder.
    home = process.cwd()
    return [*found, home] if below(home, _DATA) else found
