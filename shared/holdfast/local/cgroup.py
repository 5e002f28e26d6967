"""Control groups of our own (version 2): whatever a process does, its descendants stay in its one.

They lie below HOME, the unit that systemd leaves to Holdfast; without it, below our own group. A
kernel that has version 1, too, has them beside it. Nothing here waits, or touches a disk.
A group that does not exist is empty; one that cannot be read raises OSError.
"""

import asyncio
import contextlib
import errno
import functools
import hashlib
import os
import select
from pathlib import Path

from holdfast.local import kernel_file, mounts
from holdfast.local.absent import may_be_absent

HOME = "holdfast-workloads.service"
_PREFIX = "holdfast-"
_HEX = 16
_TRIES = 5
_JUST_REMOVED = (errno.ENOENT, errno.ENODEV, errno.EEXIST)
"""Somebody else has removed the empty group: before it was opened, after that, or within mkdir."""
_NOWHERE = Path("/dev/null/cgroup")

_mounted: dict[str, tuple[Path, Path] | None] = {}
"""What `_ours` found, by the name of our own group: a host may have thousands of mounts."""


class Cgroup:
    """One control group. It exists while somebody is in it."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def enter(self, pid: int) -> None:
        """Put a process into it, and make it if need be. Raises OSError."""
        if self.path == _NOWHERE:
            raise OSError(errno.ENOTSUP, "version 2 is not mounted")
        for _ in range(_TRIES):
            try:
                self.path.mkdir(parents=True, exist_ok=True)
                _write(self.path / "cgroup.procs", str(pid))
            except OSError as error:
                if error.errno not in _JUST_REMOVED:
                    raise
            else:
                return
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), str(self.path))

    def pids(self) -> set[int]:
        """Who is in it, or in groups that were made below it."""
        found = set[int]()
        for folder, _, _ in os.walk(self.path, onerror=_raise_unless_absent):
            try:
                found.update(map(int, kernel_file.read(f"{folder}/cgroup.procs").split()))
            except OSError as error:
                if error.errno != errno.EOPNOTSUPP:  # a group of threads: one above lists them
                    _raise_unless_absent(error)
        return found - {0}

    def populated(self) -> bool:
        """Whether a live process is in it or below it."""
        with may_be_absent():
            return b"populated 1" in kernel_file.read(f"{self.path}/cgroup.events")
        return False

    def holds_us(self) -> bool:
        """Whether this process is in the group or below it."""
        ours = _ours()
        return ours is not None and self.path in _upwards(ours[1])

    async def emptied(self, timeout: float) -> None:
        """Return when nobody is in it any more, or after `timeout` seconds."""
        loop = asyncio.get_running_loop()
        with contextlib.ExitStack() as stack, may_be_absent():
            events = stack.enter_context((self.path / "cgroup.events").open())
            # The file is always readable; that it changed is an urgent condition, until it is read.
            changes = stack.enter_context(select.epoll())
            changes.register(events, select.EPOLLPRI)
            changed = asyncio.Event()
            loop.add_reader(changes, changed.set)
            stack.callback(loop.remove_reader, changes)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(timeout):
                    while "populated 1" in events.read():
                        await changed.wait()
                        changed.clear()
                        events.seek(0)

    def kill(self) -> bool:
        """SIGKILL to all that are in it, also those just being born. False: this kernel cannot."""
        try:
            _write(self.path / "cgroup.kill", "1")
        except FileNotFoundError:
            return not self.path.exists()
        except OSError:
            return False
        return True

    def remove(self) -> None:
        """Leave nothing of it, nor of the folder it lies in, if nobody is there."""
        if self.path.parent.name.startswith(_PREFIX):
            # A folder in use may hold the groups of a full host, and each of them ends with this.
            remove_empty(self.path if Cgroup(self.path.parent).populated() else self.path.parent)


def of_log(log: Path) -> Cgroup:
    """The one of a resource, which its log names uniquely on this machine. See `of`."""
    return of(str(log.parent.absolute()), log.stem.replace(".", ":"))


def of(owner: str, name: str) -> Cgroup:
    """The group `name` of an owner, who is named uniquely on this machine.

    One that is in use stays where it is, though a new one would lie elsewhere by now.
    """
    folder = f"{_PREFIX}{hashlib.sha256(owner.encode()).hexdigest()[:_HEX]}"
    found = [Cgroup(parent / f"{folder}/{name}") for parent in _parents()]
    return next((one for one in found if one.populated()), found[0] if found else nowhere())


def named(name: str) -> Cgroup:
    """The one that has this name in the kernel's own words."""
    ours = _ours()
    return Cgroup(ours[0] / name.lstrip("/")) if ours and name.strip("/") else nowhere()


def top() -> Path | None:
    """Where version 2 is mounted; None if it is not."""
    ours = _ours()
    return ours[0] if ours else None


def of_systemd(name: str) -> Cgroup:
    """The group at a path below systemd's root, which in a container may not be the kernel's."""
    return named(f"{name_of(1).rpartition('/init.scope')[0]}/{name}")


def name_of(pid: int | str) -> str:
    """The name of a process's group in the kernel's own words; "" if there is none."""
    lines = []
    with may_be_absent(or_forbidden=True):
        lines = os.fsdecode(kernel_file.read(f"/proc/{pid}/cgroup")).splitlines()
    return next((line[3:] for line in lines if line.startswith("0::")), "")


def sweep() -> None:
    """Remove what owners who were killed left empty. Who is about to enter one makes it again."""
    for parent in _parents():
        for folder in parent.glob(f"{_PREFIX}{'[0-9a-f]' * _HEX}"):
            remove_empty(folder)


def remove_empty(folder: Path) -> None:
    """Remove each group at or below a folder that nobody is in."""
    for path, _, _ in os.walk(folder, topdown=False):
        with contextlib.suppress(OSError):
            os.rmdir(path)


def nowhere() -> Cgroup:
    """One that nobody can enter: there are none on this machine."""
    return Cgroup(_NOWHERE)


def _parents() -> list[Path]:
    """Where groups may be made, the best place first."""
    ours = _ours()
    if ours is None:
        return []
    top, own = ours
    above = _upwards(own)
    above = above[: above.index(top) + 1]
    delegated = [parent / HOME for parent in above if (parent / HOME).is_dir()]
    return [*delegated[:1], own]


@functools.lru_cache(maxsize=8)
def _upwards(path: Path) -> tuple[Path, ...]:
    return (path, *path.parents)


def _ours() -> tuple[Path, Path] | None:
    """Where version 2 is mounted, and our own group in there."""
    own = name_of("self")
    found = _mounted.get(own)
    if found is None or not found[1].is_dir():
        found = _mounted[own] = _search_mounts(own)
    return found


def _search_mounts(own: str) -> tuple[Path, Path] | None:
    for mount in mounts.read():
        if mount.type != "cgroup2":
            continue
        root, top = mount.root, Path(mount.point)
        if own and Path(own).is_relative_to(root) and ".." not in own:
            return top, top / Path(own).relative_to(root)
    return None


def _raise_unless_absent(error: OSError) -> None:
    with may_be_absent():
        raise error


def _write(file: Path, text: str) -> None:
    fd = os.open(file, os.O_WRONLY | os.O_CLOEXEC)
    try:
        os.write(fd, text.encode())
    finally:
        os.close(fd)
