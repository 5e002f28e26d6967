"""A small file in /run for each mount, because the mount table forgets a mount too early.

An unmount takes it out of the table first, and then writes out what is not on the disk yet. While
that lasts, or hangs, another node must not have the disk.
"""

import contextlib
import fcntl
import hashlib
import os
from collections.abc import Iterator
from pathlib import Path

import msgspec

from holdfast.kinds.filesystem.task import Problem, Task
from holdfast.local import block_device, proctable
from holdfast.local.files import replace_atomically
from holdfast.local.mounts import Mount

FOLDER = Path("/run/holdfast/filesystems")
_NAME = "mounted.json"


class Seen(msgspec.Struct, frozen=True):
    """A mount by what stays the same while it exists, wherever it is moved."""

    id: int
    device: str
    root: str
    type: str
    source: str

    @classmethod
    def of(cls, mount: Mount) -> Seen:
        """As the mount table has it."""
        return cls(mount.id, mount.device, mount.root, mount.type, mount.source)


class Note(msgspec.Struct, frozen=True, kw_only=True):
    """One mount. `pid` and `ticks` name the process that unmounts it."""

    device: str = ""
    """The path of its disk, for people. Empty: it has none of this node, as an export has."""
    pid: int = 0
    ticks: int = 0
    name: str = ""
    """What the section names."""
    disk: str = ""
    """`major:minor` of its disk."""
    mount: Seen | None = None
    filled: int = 0
    """The size of its volume when the mount was last grown to it; 0: never."""
    medium: str | None = None
    """`block_device.sequence` of its disk: the kernel reuses device numbers and mount ids."""


def folder(task: Task) -> Path:
    """One for each mount point: what simulated hosts of one machine have is told apart."""
    which = hashlib.sha256(os.fsencode(task.mountpoint)).hexdigest()[:8]
    return FOLDER / f"{Path(task.mountpoint).name}-{which}"


def read(task: Task) -> Note | None:
    """None: this was not mounted, or it was seen to be gone. Raises Problem."""
    path = folder(task) / _NAME
    try:
        note = msgspec.json.decode(path.read_bytes(), type=Note)
    except FileNotFoundError:
        return None
    except (OSError, msgspec.DecodeError) as error:
        raise Problem(f"{path} cannot be read: {error}; unmount by hand, then remove it") from error
    if note.disk and note.medium and block_device.sequence(note.disk) not in (note.medium, None):
        return None  # the number is another disk's now, so the noted mount has ended
    return note if note.name in ("", task.name) else None


@contextlib.contextmanager
def locked(task: Task) -> Iterator[None]:
    """For a change of the note: the monitor, too, writes one for a mount that has none."""
    folder(task).mkdir(mode=0o700, parents=True, exist_ok=True)
    lock = os.open(folder(task), os.O_RDONLY | os.O_CLOEXEC)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield
    finally:
        os.close(lock)


def keep(task: Task, note: Note) -> None:
    """Only while `locked`. Raises OSError."""
    if note.disk and (medium := block_device.sequence(note.disk)):
        note = msgspec.structs.replace(note, medium=medium)
    replace_atomically(folder(task) / _NAME, msgspec.json.encode(note), mode=0o600)


def forget(task: Task) -> None:
    """It is surely gone."""
    with locked(task):
        (folder(task) / _NAME).unlink(missing_ok=True)


def unmounting(note: Note) -> bool:
    """Whether the process that unmounts it still runs."""
    try:
        return bool(note.pid) and proctable.start_ticks(note.pid) == note.ticks
    except FileNotFoundError, ProcessLookupError:
        return False
