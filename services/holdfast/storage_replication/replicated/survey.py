"""Whether a copy that is on no record holds anything. All of it is looked at, holes left out."""

import os
import stat
from pathlib import Path
from typing import NamedTuple

from holdfast.clock import monotonic
from holdfast.config.volumes import size_in_bytes
from holdfast.errors import HoldfastError
from holdfast.storage_replication.blocks.blank import is_blank, look_on
from holdfast.storage_replication.memory import Memory
from holdfast.storage_replication.replicated.place import Place
from holdfast.storage_replication.slot import Slot, StillHanging

AT_ONCE = 256 << 20
"""Bytes looked at in one piece."""
WITHIN = 20.0
"""Seconds for such a piece."""
AGAIN = 5.0
"""Seconds after which what was found blank is looked at once more: somebody may have used it."""
DEVICES = Path("/dev")


class _Seen(NamedTuple):
    """How far a file was looked at; `identity` changes when somebody writes to it."""

    identity: tuple[int, ...]
    size: int
    upto: int
    something: bool


class Survey:
    """Of the copy on this node. `problem`: why it is not known to be blank; empty: it is."""

    def __init__(self, place: Place, memory: Memory) -> None:
        self._place, self._memory = place, memory
        self._path = Path(place.config.members[place.node].path)
        self._slot = Slot(f"survey-{place.volume}")
        self._seen: _Seen | None = None
        self._looked = -AGAIN
        self.problem = "checking whether it is blank"
        self.unfinished = True
        """More of it is to be looked at, at once."""

    async def look(self, *, now: bool = False) -> None:
        """One piece of it, or all once more if that is due, or wanted `now`."""
        if not (now or self.unfinished or monotonic() - self._looked >= AGAIN):
            return
        self.unfinished = False
        try:
            self.problem = self._past() or await self._look()
        except HoldfastError as error:
            self.problem = error.problem
        except OSError as error:
            self.problem = f"{self._path} cannot be read: {error.strerror or error}"
        self._looked = monotonic()

    def _past(self) -> str:
        """What says that there was a record once. Raises OSError, DiskRefused."""
        place, mark = self._place, self._memory.of(self._place.volume).mark
        if mark.epoch:
            return (
                f"{place.node} served it at epoch {mark.epoch}, and its record is not there any "
                "more: see `Lost records` in docs/volumes.md"
            )
        return place.of_another_record("")

    async def _look(self) -> str:
        """Raises OSError."""
        found: list[_Seen | str] = []
        before = self._seen
        try:
            await self._slot.run(lambda: found.append(_look(self._path, before)), WITHIN)
        except (TimeoutError, StillHanging):
            return f"{self._path} does not answer"
        seen = found[0]
        if isinstance(seen, str):
            return seen
        self._seen = seen
        wanted = size_in_bytes(self._place.config.size)
        if seen.something:
            volume, node = self._place.volume, self._place.node
            return (
                f"it holds data: `holdfast volume create {volume} --content-of {node}` uses that "
                "as the volume's content; for an empty volume, move it away"
            )
        if seen.size < wanted:
            return f"{self._path} has {seen.size} bytes, the volume {wanted}: enlarge or remove it"
        if seen.upto < seen.size:
            self.unfinished = True
            share = 100 * seen.upto // seen.size
            return f"checking whether it is blank: {share} % of {self._path}"
        return ""


def _missing(path: Path) -> str:
    """Of a file that is not there: why it cannot be made; empty: it will be."""
    folder = path.parent
    if DEVICES in path.parents:
        return f"there is no device {path}"
    if not folder.is_dir():
        return f"there is no folder {folder}: make it, or mount its file system"
    if not os.access(folder, os.W_OK | os.X_OK):
        return f"{folder} cannot be written by the user of storage_replication"
    return ""


def _look(path: Path, before: _Seen | None) -> _Seen | str:
    """Go on where the last look ended; in words if there is no file. Raises OSError."""
    try:
        fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK)
    except FileNotFoundError:
        return _missing(path)
    try:
        about = os.fstat(fd)
        if not (stat.S_ISREG(about.st_mode) or stat.S_ISBLK(about.st_mode)):
            raise OSError("it is neither a file nor a block device")
        size = os.lseek(fd, 0, os.SEEK_END)
        identity = (about.st_dev, about.st_ino, about.st_rdev, size, about.st_mtime_ns)
        upto = before.upto if before is not None and before.identity == identity else 0
        if upto >= size:
            return _Seen(identity, size, size, not is_blank(fd))
        upto, something = look_on(fd, upto, AT_ONCE)
        os.posix_fadvise(fd, 0, upto, os.POSIX_FADV_DONTNEED)
        return _Seen(identity, size, upto, something)
    finally:
        os.close(fd)
