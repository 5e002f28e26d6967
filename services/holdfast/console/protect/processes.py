"""What running processes listen on, and where they write."""

import contextlib
import os
import re
import stat
from collections.abc import Iterable, Iterator
from itertools import islice
from pathlib import Path, PurePosixPath

import psutil

from holdfast.console.protect.draft import Extra
from holdfast.errors import HoldfastError
from holdfast.kinds.folders.inspecting import unit_of
from holdfast.local import proctable, written
from holdfast.local.listeners import Listener
from holdfast.local.listeners import of_processes as ports_of

_SOFTWARE = ("/bin", "/etc", "/lib", "/sbin", "/usr/bin", "/usr/lib", "/usr/sbin", "/usr/share")
NEVER_DATA = (*written.SYSTEM, *written.CACHES, *_SOFTWARE)
_DATA = ("/var/lib", "/var/spool", "/srv")
_RUNNERS = ("conmon", "docker", "docker-compose", "nerdctl", "podman", "podman-compose")
PEOPLE, NOBODY = range(1000, 60_001), 65_534


def listeners(pids: Iterable[int]) -> list[Listener]:
    """The ports of these processes. Raises HoldfastError."""
    with _as_root():
        return ports_of(pids)


def files(pids: Iterable[int]) -> list[written.Written]:
    """The files that these processes can write now. Raises HoldfastError."""
    with _as_root():
        return written.of_processes(pids)


def folders(pids: Iterable[int]) -> tuple[list[str], list[Extra]]:
    """The data folders of these processes, and what else they write. Raises HoldfastError."""
    found, extras, pids = list[str](), list[Extra](), list(pids)
    for one in files(pids):
        if one.nature == "data" and not below(one.inside, [written.LOGS]):
            found.append(os.path.dirname(one.path))
        else:
            extras.append(Extra(written.around(one.path), one.nature, one.path))
    # Some, Redis for one, open their files only to save, but work in their data folder.
    with _as_root():
        homes = filter(None, map(written.working_folder, pids))
        found += [home[1] for home in homes if any(below(path, _DATA) for path in home)]
    return outermost(found), extras


def accounts(pids: Iterable[int]) -> set[int]:
    """The users that one unit runs as, but for root and those whom it only acts for."""
    found = set[int]()
    for process in _living(pids):
        with contextlib.suppress(psutil.NoSuchProcess):
            found.add(process.uids().real)
    return {uid for uid in found - {0, NOBODY} if 0 not in found or uid not in PEOPLE}


def empty_jails(pids: Iterable[int]) -> list[str]:
    """Return the folders that processes have as their root, and that hold only sockets and /dev."""
    found = set[str]()
    for pid in pids:
        with contextlib.suppress(OSError):
            root = Path(os.readlink(f"/proc/{pid}/root"))
            entries = list(islice(root.iterdir(), 16))
            if entries and all(entry.name == "dev" or entry.is_socket() for entry in entries):
                found.add(str(root))
    return sorted(found)


def have_root(pids: Iterable[int]) -> bool:
    """Whether one of these processes can act as any user."""
    for process in _living(pids):
        with contextlib.suppress(psutil.NoSuchProcess):
            if 0 in process.uids():
                return True
    return False


def libraries(pids: Iterable[int]) -> set[str]:
    """The shared libraries that these processes have loaded."""
    found = set[str]()
    for pid in pids:
        with contextlib.suppress(OSError):
            mapped = Path(f"/proc/{pid}/maps").read_text("utf-8", "replace")
            found.update(re.findall(r"(?m) (/.*\.so[.\d]*)(?: \(deleted\))?$", mapped))
    return found


def regain_root(pids: Iterable[int]) -> bool:
    """Whether one of these processes runs a program that is set-user-ID root."""
    for pid in pids:
        with contextlib.suppress(OSError):
            about = os.stat(f"/proc/{pid}/exe")
            if about.st_uid == 0 and about.st_mode & stat.S_ISUID:
                return True
    return False


def names(pids: Iterable[int]) -> set[str]:
    """The names of these processes."""
    return {one.name for pid in pids if (one := proctable.read(pid))}


def started(pids: Iterable[int]) -> float:
    """When the oldest of these processes began, in seconds since 1970."""
    return min((one.create_time() for one in _living(pids)), default=0.0)


def commands(pids: Iterable[int]) -> str:
    """The arguments and working directories of these processes, one on a line."""
    found = dict[str, None]()
    for process in _living(pids):
        with contextlib.suppress(psutil.Error):
            found |= dict.fromkeys([*process.cmdline(), process.cwd()])
    return "\n".join(found)


def service_of(pid: int) -> str:
    """The system service that a process belongs to; empty if there is none."""
    with contextlib.suppress(OSError):
        unit = unit_of(Path(f"/proc/{pid}/cgroup").read_text("utf-8", "replace"))
        return unit if unit.endswith(".service") else ""
    return ""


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


@contextlib.contextmanager
def _as_root() -> Iterator[None]:
    try:
        yield
    except (psutil.AccessDenied, PermissionError) as error:
        raise HoldfastError(
            "its open files cannot be read", place="the service", cure="run this as root"
        ) from error


def _living(pids: Iterable[int]) -> Iterator[psutil.Process]:
    for pid in pids:
        with contextlib.suppress(psutil.NoSuchProcess):
            yield psutil.Process(pid)
