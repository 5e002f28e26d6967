"""The input of this kind's program, and what the program tells `holdfast protect` and the monitor.

The notes lie in /run, so a reboot withdraws every request.
"""

import contextlib
import hashlib
import os
from pathlib import Path
from typing import Literal

import msgspec

from holdfast import clock
from holdfast.local.files import replace_atomically

TASK = "HOLDFAST_FOLDERS"
NOTES = Path("/run/holdfast/folders")
FILES = "./files"
"""The folder of the store that holds the data."""
LAST_ID = 2**32 - 2
Side = Literal["local", "volume"]


class Task(msgspec.Struct, frozen=True, kw_only=True):
    """The keys of the section."""

    store: str
    paths: list[str]
    moving_from: str = ""
    move_id: str = ""
    stop_timeout: float = 60.0
    users: dict[str, int] = {}
    groups: dict[str, int] = {}

    def stored(self, path: str) -> str:
        """Return where a path lies on the volume, with the ids that are stored there."""
        return os.path.normpath(f"{self.store}/{FILES}{path}")


class Translation(msgspec.Struct, frozen=True, kw_only=True):
    """This node's ids by those on the volume, where they differ."""

    users: dict[int, int] = {}
    groups: dict[int, int] = {}

    @property
    def needed(self) -> bool:
        """Whether any id differs."""
        return bool(self.users or self.groups)


class Started(msgspec.Struct, frozen=True, kw_only=True):
    """The resource runs. `mounted`: its mount points; none while the originals are in use."""

    mounted: list[str]
    translation: Translation = msgspec.field(default_factory=Translation)
    waiting: list[str] = []
    """Paths that are being added, for which the node's own folders are still in use."""


class Request(msgspec.Struct, frozen=True, kw_only=True):
    """The next start is to move the data, in at most `within` seconds."""

    to: Side
    within: float
    expires: float
    """Monotonic."""


class Outcome(msgspec.Struct, frozen=True, kw_only=True):
    """Where the data is after a request, and why if that is not as requested."""

    side: Side
    problem: str = ""


class Measured(msgspec.Struct, frozen=True, kw_only=True):
    """The folders before their move. Sizes are bytes."""

    used: dict[str, int]
    """By folder that can be moved."""
    files: int
    changing: int
    """The size of the files that were written in the last minutes."""
    users: list[int]
    groups: list[int]
    unmovable: list[str]
    """Sentences about data that would stay on the node."""
    problems: list[str]
    warnings: list[str]


class Returnable(msgspec.Struct, frozen=True, kw_only=True):
    """The folders on the volume before their return. The fields are those of `Measured`."""

    used: dict[str, int]
    files: int
    changing: int
    problems: list[str]
    free: int = 0
    """Bytes beyond the reserve, on the fullest of the disks that would get a folder."""


class Copying(msgspec.Struct, frozen=True, kw_only=True):
    """The progress of a pass, in bytes."""

    done: int
    total: int


def printable(sentence: str) -> str:
    """For JSON and terminals: a file's name may hold any bytes. Pure."""
    return "".join(letter if letter.isprintable() else "?" for letter in sentence)


def notes(task: Task) -> Path:
    """The folder of the task's notes."""
    which = hashlib.sha256(os.fsencode(task.store)).hexdigest()[:8]
    return NOTES / f"{Path(task.store).name}-{which}"


def read[Note: (Started, Request, Outcome)](task: Task, kind: type[Note]) -> Note | None:
    """The note of that kind, if there is one. Raises OSError."""
    with contextlib.suppress(FileNotFoundError):
        return msgspec.json.decode((notes(task) / kind.__name__).read_bytes(), type=kind)
    return None


def write(task: Task, note: Started | Request | Outcome) -> None:
    """Replace the note of that kind. Raises OSError."""
    notes(task).mkdir(parents=True, exist_ok=True)
    replace_atomically(notes(task) / type(note).__name__, msgspec.json.encode(note), mode=0o644)


def remove[Note: (Started, Request, Outcome)](task: Task, kind: type[Note]) -> bool:
    """Whether there was a note of that kind: of two who remove a request, only one has it."""
    try:
        (notes(task) / kind.__name__).unlink()
    except FileNotFoundError:
        return False
    return True


def requested(task: Task) -> Request | None:
    """The request that is still valid. Raises OSError."""
    found = read(task, Request)
    return found if found is not None and clock.monotonic() < found.expires else None


def unmounted(task: Task) -> list[str]:
    """The paths that the running resource lacks, because they were added later. Raises OSError."""
    started = read(task, Started)
    if started is None or len(started.mounted) in (0, len(task.paths)):
        return []
    return [path for path in task.paths if path not in started.mounted]
