"""Block devices by `major:minor` (links in /dev come and go), and the I/O flusher flag.

A process that serves a block device needs that flag: without it, an allocation may wait for
write-back that only the process itself can do. The flag belongs to a thread; threads and programs
that the thread starts inherit it.
"""

import contextlib
import ctypes
import errno
import os
import stat
import threading
from collections.abc import Iterator
from pathlib import Path

from holdfast.local import absent, proctable
from holdfast.local.absent import may_be_absent

_BY_NUMBER = Path("/sys/dev/block")
_PR_SET_IO_FLUSHER = 57


def number(path: str | Path) -> str:
    """The number of the block device at a path; "" if there is none."""
    try:
        found = os.stat(path)
    except OSError:
        return ""
    block = stat.S_ISBLK(found.st_mode)
    return f"{os.major(found.st_rdev)}:{os.minor(found.st_rdev)}" if block else ""


def sequence(device: str) -> str | None:
    """Changes when a number is used for another medium. "" before Linux 5.15; None: no device."""
    folder = _BY_NUMBER / device
    for file in (folder / "diskseq", folder / "../diskseq"):  # a partition has its disk's
        with may_be_absent():
            return file.read_text().strip()
    return "" if folder.exists() else None


def node(device: str) -> str:
    """The kernel's own path for the device."""
    return "/dev/" + (_BY_NUMBER / device).resolve().name.replace("!", "/")


def open_reading(device: str, flags: int) -> int:
    """Open the device, whatever has become of its names. May hang. Raises OSError."""
    flags |= os.O_RDONLY | os.O_CLOEXEC
    if number(named := node(device)) == device:
        return os.open(named, flags)
    made = f"/dev/.holdfast-{threading.get_native_id()}"  # /run is mounted without devices
    try:
        os.mknod(made, stat.S_IFBLK | 0o600, os.makedev(*map(int, device.split(":"))))
    except OSError as error:
        raise PermissionError(errno.EPERM, f"no device file can be made: {error}") from error
    try:
        return os.open(made, flags)
    finally:
        with contextlib.suppress(OSError):
            os.unlink(made)


def held(device: str) -> bool:
    """Whether a file system, or anything else, has the device for itself. May hang.

    Raises OSError if the kernel lacked the means to try.
    """
    try:
        os.close(open_reading(device, os.O_EXCL))
    except OSError as error:
        if error.errno in (errno.EMFILE, errno.ENFILE, errno.ENOMEM):
            raise
        return error.errno == errno.EBUSY
    return False


def built_on(device: str) -> tuple[str, str] | None:
    """Which devices hold the disk or its partitions, and the commands that deactivate them."""
    disk, found = (_BY_NUMBER / device).resolve(), {}
    with contextlib.suppress(OSError):  # the answer only explains a refusal
        for part in disk, *(one.parent for one in absent.glob(disk, f"{disk.name}*/partition")):
            for holder in absent.glob(part, "holders/*"):
                if (holder / "md").exists():
                    found[holder.name] = f"mdadm --stop /dev/{holder.name}"
                elif (holder / "dm").exists():
                    name = (holder / "dm/name").read_text().strip()
                    found[name] = f"dmsetup remove {name}"
                    if (holder / "dm/uuid").read_text().startswith("LVM-"):
                        # Not by name: a guest's volume group may be named like the host's.
                        found[name] = f"vgchange -an --devices /dev/{part.name}"
    return (", ".join(found), "; ".join(dict.fromkeys(found.values()))) if found else None


def writers(device: str) -> list[int]:
    """The processes that have the device open for writing. Raises OSError."""
    return [
        pid
        for pid in proctable.pids()
        if any(_writes(link, device) for link in proctable.open_for_writing(pid))
    ]


def _writes(link: str, device: str) -> bool:
    with may_be_absent(or_forbidden=True):
        # Only below /dev: to stat a file of a dead NFS server hangs.
        return os.readlink(link).startswith("/dev/") and number(link) == device
    return False


def mark_io_flusher(*, on: bool = True) -> bool:
    """Set the calling thread's flag. False: that needs CAP_SYS_RESOURCE and Linux 5.6."""
    arguments = map(ctypes.c_ulong, (on, 0, 0, 0))
    return bool(ctypes.CDLL(None).prctl(_PR_SET_IO_FLUSHER, *arguments) == 0)


@contextlib.contextmanager
def inherit_io_flusher() -> Iterator[None]:
    """Programs that this thread starts meanwhile have the flag, if the kernel allows that."""
    mark_io_flusher()
    try:
        yield
    finally:
        mark_io_flusher(on=False)
