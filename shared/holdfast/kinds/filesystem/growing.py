"""Growing a mounted file system to the size of its volume. The mount's note has the result."""

import fcntl
import os
import subprocess

from holdfast.kinds.filesystem import notes, origin
from holdfast.kinds.filesystem.disk import Disk
from holdfast.kinds.filesystem.notes import Seen
from holdfast.kinds.filesystem.programs import last, log
from holdfast.kinds.filesystem.task import GROWABLE, GROWN, Problem, Task
from holdfast.local.mounts import Mount
from holdfast.structs import replace

AT_START = 10.0
"""Seconds that a start waits for the growth, which continues afterwards."""
_GET_LABEL, _SET_LABEL, _LABEL_BYTES = 0x81009431, 0x41009432, 256


def at_start(task: Task) -> None:
    """Before its users start: they may have failed because it was full. Never fails the start."""
    if not task.volume or not Disk(task).replicated:
        return
    try:
        grow(task, AT_START)
    except (Problem, OSError) as error:
        log(f"{task.mountpoint} is mounted, but not grown yet: {error}")


def grow(task: Task, within: float | None = None) -> None:
    """The device, then the file system. Raises Problem, OSError."""
    mount = _mount(task)
    # As a user of the mount, which a stop ends first. The programs below then cannot meet another
    # file system at that path, or an unmounted device.
    os.chdir(task.mountpoint)
    try:
        if Seen.of(_mount(task)) != Seen.of(mount):
            raise Problem(f"{task.mountpoint} was mounted again meanwhile")
        before = os.statvfs(".").f_blocks
        device, size = Disk(task).grow()
        if mount.type in GROWABLE and not task.read_only:
            _resize(task, mount.type, device, within)
        grown = os.statvfs(".").f_blocks > before
        if grown and mount.type == "xfs":
            _write_superblock()
    finally:
        os.chdir("/")
    with notes.locked(task):
        if (note := notes.read(task)) is not None and note.mount == Seen.of(mount):
            notes.keep(task, replace(note, filled=size))
    if grown:
        log(f"{task.mountpoint} {GROWN}")


def _mount(task: Task) -> Mount:
    if not (found := origin.find(task)):
        raise Problem(f"{task.name} is not mounted at {task.mountpoint}")
    if why := origin.displaced(task, found[0]):
        raise Problem(why)
    return found[0]


def _write_superblock() -> None:
    """Of the XFS in the working folder. Linux 6.1 keeps the old size of the last allocation group
    when it replays a growth from the log, and then shuts the file system down as corrupt. Setting
    the label, unchanged, writes the new size to the disk at once and needs no freeze."""
    fd = os.open(".", os.O_RDONLY | os.O_CLOEXEC)
    try:
        fcntl.ioctl(fd, _SET_LABEL, fcntl.ioctl(fd, _GET_LABEL, bytes(_LABEL_BYTES)))
    finally:
        os.close(fd)


def _resize(task: Task, type: str, device: str, within: float | None) -> None:
    """Each of these programs succeeds, and changes nothing, if the device is filled already."""
    command = {
        "xfs": ["xfs_growfs", "-d", task.mountpoint],
        "btrfs": ["btrfs", "filesystem", "resize", "max", task.mountpoint],
    }.get(type, ["resize2fs", device])
    try:
        process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
        )
        output, _ = process.communicate(timeout=within)
    except FileNotFoundError as error:
        raise Problem(f"{command[0]} is not installed: install it") from error
    except subprocess.TimeoutExpired as error:
        raise Problem(f"{command[0]} is still running") from error
    if not process.returncode:
        return
    text = output.decode(errors="replace").strip()
    if "Permission denied to resize" in text:
        raise Problem(
            f"the kernel refuses to grow {type}: Holdfast lacks CAP_SYS_RESOURCE, or the file "
            "system has errors (see the kernel's log)"
        )
    errors = [line for line in text.splitlines() if line.startswith((f"{command[0]}:", "ERROR"))]
    raise Problem(errors[0] if errors else f"{command[0]}: {last(text)}")
