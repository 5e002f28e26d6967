"""A SAN disk of this node and its paths: `driver.Reached` on top of the kernel.

Each path is tested in a thread of its own, so one that hangs holds up no other.
"""

import contextlib
import errno
import fcntl
import os
import re
import stat
import threading
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Protocol

from holdfast.clock import monotonic
from holdfast.kinds.volume.attaching.in_use import users
from holdfast.local import absent, mounts
from holdfast.storage_replication.shell.drivers.base import VolumeProblem
from holdfast.storage_replication.shell.drivers.san import unit
from holdfast.storage_replication.shell.drivers.san.multipath import Map
from holdfast.storage_replication.shell.drivers.san.scsi import READ_KEYS, ask
from holdfast.storage_replication.shell.drivers.san.unit import Conflict, Unsupported

BLKFLSBUF = 0x1261
"""ioctl of linux/fs.h: write out and forget what is cached."""


class Testable(Protocol):
    """A path. `test` raises what `unit.Path.run` does, and may hang."""

    name: str

    def test(self) -> None:
        """Return if it works."""
        ...


class PathTester:
    """Remembers who still hangs, and does not ask there again meanwhile."""

    def __init__(self) -> None:
        self._asked: dict[str, threading.Thread] = {}

    def of[T: Testable](self, paths: Sequence[T], within: float) -> list[T]:
        """Those that answer in so many seconds."""
        good: set[str] = set()

        def ask(path: T) -> None:
            with contextlib.suppress(OSError, VolumeProblem, Conflict, Unsupported):
                path.test()
                good.add(path.name)

        asked = []
        for path in paths:
            if path.name not in self._asked or not self._asked[path.name].is_alive():
                thread = threading.Thread(target=ask, args=[path], name="path", daemon=True)
                self._asked[path.name] = thread
                asked.append(thread)
                thread.start()
        deadline = monotonic() + within
        for thread in asked:
            thread.join(max(0.0, deadline - monotonic()))
        return [path for path in paths if path.name in good]


class Disk:
    """A disk with one path, or of multipath, as the configuration names it."""

    def __init__(self, name: str, within: float) -> None:
        self._name, self._within = name, within
        self._answering = PathTester()

    def about(self) -> tuple[int, str]:
        """As `driver.Reached`."""
        with _opened(self._name) as fd:
            size, folder = os.lseek(fd, 0, os.SEEK_END), _folder(fd)
        first = min((folder / "slaves").glob("*"), default=folder)
        try:
            return size, (first / "device/wwid").read_text(errors="replace").strip()
        except OSError:
            return size, ""

    def paths(self) -> Sequence[DiskPath]:
        """As `driver.Reached`."""
        with _opened(self._name) as fd:
            found = [one.name for one in absent.glob(_folder(fd), "slaves/*")]
        if not found:
            return [DiskPath(self._name, self._within)]
        paths = [DiskPath(f"/dev/{one}", self._within) for one in found]
        if answer := self._answering.of(paths, self._within / 4):
            return answer
        raise OSError(errno.EIO, f"none of its {len(paths)} paths answers", self._name)

    def multipath(self) -> Map | None:
        """As `driver.Reached`."""
        folder = self._folder()
        return Map(folder, self._within / 4) if (folder / "dm").exists() else None

    def users(self) -> list[str]:
        """As `driver.Reached`."""
        disk = self._folder()
        maps = _partition_maps(disk)
        parts = [disk, *maps, *(one.parent for one in absent.glob(disk, "*/partition"))]
        numbers = {(one / "dev").read_text().strip() for one in parts}
        holders = (one.resolve() for part in parts for one in absent.glob(part, "holders/*"))
        return [
            *(f"held by {_named(one)}" for one in holders if one not in maps),
            *(f"mounted at {one.point}" for one in mounts.read() if one.device in numbers),
        ]

    @contextmanager
    def unused(self) -> Iterator[None]:
        """As `reservations.Unused`. What was read before the others were put out is forgotten, too.

        The maps of a multipath disk's partitions have claimed the disk, and write nothing by
        themselves: they are claimed in its place.
        """
        if found := self.users():
            raise _in_use(self._name, found)
        maps = [f"/dev/{one.name}" for one in _partition_maps(self._folder())]
        with ExitStack() as opened:
            fds = [opened.enter_context(_opened(one, os.O_EXCL, whole=False)) for one in maps]
            fds.append(opened.enter_context(_opened(self._name, 0 if maps else os.O_EXCL)))
            for fd in fds:
                fcntl.ioctl(fd, BLKFLSBUF)
            yield
            for fd in fds:
                fcntl.ioctl(fd, BLKFLSBUF)

    def _folder(self) -> Path:
        with _opened(self._name) as fd:
            return _folder(fd)


class DiskPath:
    """Each command is given `within` seconds; the kernel may need longer to give it up."""

    def __init__(self, name: str, within: float) -> None:
        self.name, self._within = name, within

    def test(self) -> None:
        """By a command that a path answers even while it is on standby."""
        self.run(ask(READ_KEYS, 8), room=8)

    def run(self, given: bytes, *, out: bytes = b"", room: int = 0) -> bytes:
        """As `unit.Path`."""
        with _opened(self.name) as fd:
            try:
                return unit.run_command(fd, given, self._within, out=out, room=room)
            except OSError as error:
                if error.errno in (errno.ENOTTY, errno.EINVAL):
                    raise unit.Unsupported("it takes no SCSI commands") from error
                if error.errno == errno.EPERM:
                    raise VolumeProblem(
                        f"{self.name} may be reserved by root only: run storage_replication as root"
                    ) from error
                raise


@contextmanager
def _opened(name: str, flags: int = 0, *, whole: bool = True) -> Iterator[int]:
    """Reading is enough for every command, and wakes nobody who waits for a writer."""
    try:
        fd = os.open(name, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC | flags)
    except FileNotFoundError as error:
        raise VolumeProblem(
            f"{name} is not there: is this node logged in to the storage?"
        ) from error
    except OSError as error:
        if error.errno != errno.EBUSY:
            raise
        raise _in_use(name, users(Path(os.path.realpath(name)))) from error
    try:
        if whole and (what := _no_disk(fd)):
            raise VolumeProblem(f"{name} is {what}: `san` needs a whole SCSI disk")
        yield fd
    finally:
        os.close(fd)


def _in_use(name: str, found: list[str]) -> VolumeProblem:
    return VolumeProblem(
        f"{name} is still in use here, by a program that may not write to it any more "
        f"({'; '.join(found) or 'as the kernel says'}): unmount it, and take it from LVM"
    )


def _partition_maps(disk: Path) -> list[Path]:
    """Those that kpartx has made, as udev has it do for every multipath disk."""
    uuids = absent.glob(disk, "holders/*/dm/uuid")
    return [one.parents[1].resolve() for one in uuids if re.match(r"part\d+-", one.read_text())]


def _named(holder: Path) -> str:
    mapped = holder / "dm/name"
    return mapped.read_text().strip() if mapped.exists() else holder.name


def _folder(fd: int) -> Path:
    """What the kernel tells of the device."""
    number = os.fstat(fd).st_rdev
    return Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}")


def _no_disk(fd: int) -> str:
    """What it is instead; "": it is a disk."""
    if not stat.S_ISBLK(os.fstat(fd).st_mode):
        return "no block device"
    known = _folder(fd)
    if any(one.name.startswith("nvme") for one in (known.resolve(), *known.glob("slaves/*"))):
        return "an NVMe disk, whose reservations Holdfast does not support"
    if (known / "partition").exists():
        return "a partition"
    mapped = known / "dm/uuid"
    other = mapped.exists() and not mapped.read_text().startswith("mpath-")
    return "a device of LVM or another mapping" if other else ""
