"""Creates the first record of a volume that is new everywhere, with all copies in sync.

A volume is new if it has no record, and the pulses of all members report a blank copy. Each member
scans its whole copy for that, except holes. Any other volume waits for an operator, and reports
why. The pulses are not stored: only the record, written where none exists, creates the volume, and
the bucket refuses a second one.
"""

import asyncio
import contextlib
import logging
import os
import stat
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import NamedTuple

from holdfast.clock import monotonic
from holdfast.config.volumes import size_in_bytes
from holdfast.errors import HoldfastError
from holdfast.events import Health, Layer
from holdfast.events.health import HealthSignal
from holdfast.ids import uuid7
from holdfast.local.paths import COPIES
from holdfast.probes import ProbeName
from holdfast.storage_replication.blocks.blank import is_blank, scan_from
from holdfast.storage_replication.core import membership
from holdfast.storage_replication.core.transitions import ChangeRefused
from holdfast.storage_replication.shell.epoch_store import EpochStore
from holdfast.storage_replication.shell.record_store import RecordStore
from holdfast.storage_replication.shell.replicated.local_copy import LocalCopy
from holdfast.storage_replication.shell.replicated.renewal import first_record
from holdfast.storage_replication.shell.reports import Cause, Reports, created
from holdfast.storage_replication.shell.worker import StillHanging, Worker
from holdfast.wire.volumes import BlankCopy, VolumePulse

SCAN_AT_ONCE = 256 << 20
"""Bytes looked at in one piece."""
SCAN_WITHIN = 20.0
"""Seconds for such a piece."""
SCAN_AGAIN = 5.0
"""Seconds after which what was found blank is looked at once more: somebody may have used it."""
DEVICES = Path("/dev")
CREATE_WITHIN = 8.0
POLL_INTERVAL = 1.0

_log = logging.getLogger("holdfast.storage")


class _Scanned(NamedTuple):
    """How far a file was looked at; `identity` changes when somebody writes to it."""

    identity: tuple[int, ...]
    size: int
    upto: int
    something: bool


class BlankScan:
    """Of the copy on this node. `problem`: why it is not known to be blank; empty: it is."""

    def __init__(self, copy: LocalCopy, epoch_store: EpochStore) -> None:
        self._copy, self._epoch_store = copy, epoch_store
        self._path = Path(copy.config.members[copy.node].path)
        self._worker = Worker(f"survey-{copy.volume}")
        self._seen: _Scanned | None = None
        self._scanned_at = -SCAN_AGAIN
        self.problem = "checking whether it is blank"
        self.unfinished = True
        """More of it is to be looked at, at once."""

    async def scan(self, *, now: bool = False) -> None:
        """One piece of it, or all once more if that is due, or wanted `now`."""
        if not (now or self.unfinished or monotonic() - self._scanned_at >= SCAN_AGAIN):
            return
        self.unfinished = False
        try:
            self.problem = self._past() or await self._scan_copy()
        except HoldfastError as error:
            self.problem = error.problem
        except OSError as error:
            self.problem = f"{self._path} cannot be read: {error.strerror or error}"
        self._scanned_at = monotonic()

    def _past(self) -> str:
        """What says that there was a record once. Raises OSError, DiskRefused."""
        copy, mark = self._copy, self._epoch_store.of(self._copy.volume).mark
        if mark.epoch:
            return (
                f"{copy.node} served it at epoch {mark.epoch}, and its record is not there any "
                "more: see `Lost records` in `holdfast manual disaster`"
            )
        return copy.of_another_record("")

    async def _scan_copy(self) -> str:
        """Raises OSError."""
        found: list[_Scanned | str] = []
        before = self._seen
        try:
            await self._worker.run(lambda: found.append(_scan(self._path, before)), SCAN_WITHIN)
        except TimeoutError, StillHanging:
            return f"{self._path} does not answer"
        seen = found[0]
        if isinstance(seen, str):
            return seen
        self._seen = seen
        wanted = size_in_bytes(self._copy.config.size)
        if seen.something:
            volume, node = self._copy.volume, self._copy.node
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
    if folder == Path(COPIES) and not folder.exists():
        folder = folder.parent  # the data path makes it
    if not folder.is_dir():
        return f"there is no folder {folder}: make it, or mount its file system"
    if not os.access(folder, os.W_OK | os.X_OK):
        return f"{folder} cannot be written by the user of storage_replication"
    return ""


def _scan(path: Path, before: _Scanned | None) -> _Scanned | str:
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
            return _Scanned(identity, size, size, not is_blank(fd))
        upto, something = scan_from(fd, upto, SCAN_AT_ONCE)
        os.posix_fadvise(fd, 0, upto, os.POSIX_FADV_DONTNEED)
        return _Scanned(identity, size, upto, something)
    finally:
        os.close(fd)


class MemberReport(NamedTuple):
    """What a member's storage service said last, and when, in monotonic seconds."""

    pulse: VolumePulse
    at: float


def waits_for(copy: LocalCopy, own: BlankCopy, pulses: Mapping[str, VolumePulse]) -> str:
    """Why a volume that is blank here is not made; empty: all copies are. Pure."""
    for name in copy.config.members:
        if name == copy.node:
            continue
        reported = pulses.get(name)
        if reported is None:
            return (
                f"its copy on {name} is not heard, and may hold data: start {name}; or "
                f"`holdfast volume create {copy.volume}` begins with what {copy.node} has"
            )
        if reported.blank is None:
            return f"{name}: {reported.problem or 'it is not known yet what its copy holds'}"
        if reported.blank != own:
            members = ", ".join(reported.blank.members)
            return (
                f"the cluster file of {name} says {reported.blank.size} bytes on {members}: "
                "give all places the same file"
            )
    return ""


class AutoCreation:
    """Of one volume on this node, while it has no record. `pulse_valid_for`: seconds for which
    a member's pulse counts; `changed` is called when this node's pulse has changed."""

    def __init__(
        self,
        copy: LocalCopy,
        record_store: RecordStore,
        epoch_store: EpochStore,
        reports: Reports,
        *,
        pulse_valid_for: float,
        changed: Callable[[], None],
    ) -> None:
        self._copy, self._record_store, self._reports = copy, record_store, reports
        self._pulse_valid_for, self._changed = pulse_valid_for, changed
        self._survey = BlankScan(copy, epoch_store)
        self._pulses: dict[str, MemberReport] = {}
        self._news = asyncio.Event()
        self._cause: Cause | None = None
        self._uuid = uuid7()
        self.blank: BlankCopy | None = None
        """For the pulse."""
        self.problem = "its record is not known yet: the bus has not delivered it"
        """Why there is no volume yet."""

    @property
    def _own(self) -> BlankCopy:
        config = self._copy.config
        return BlankCopy(size=size_in_bytes(config.size), members=sorted(config.members))

    def on_pulse(self, node: str, pulse: VolumePulse) -> None:
        """What another member's storage service says."""
        self._pulses[node] = MemberReport(pulse, monotonic())
        self._news.set()

    async def run(self) -> None:
        """Until there is a record, which this service or any other has made."""
        await self._record_store.loaded.wait()
        while self._record_store.record(self._copy.volume) is None:
            if await self._rebuild():
                break
            await self._survey.scan()
            self._report()
            if not self.problem and self._copy.node == self._own.members[0]:
                await self._survey.scan(now=True)
                self._report()
                if not self.problem and await self._make():
                    break
            self._news.clear()
            if not self._survey.unfinished:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(POLL_INTERVAL):
                        await self._news.wait()
        self.blank = None

    async def _rebuild(self) -> bool:
        """Whether the record was created that `holdfast rebuild` has left for this copy."""
        try:
            if record := await asyncio.to_thread(first_record, self._copy):
                await self._record_store.create(record, within=CREATE_WITHIN)
        except (HoldfastError, OSError) as error:
            _log.warning("volume %s has no record yet: %s", self._copy.volume, error)
            return False
        return record is not None

    def _report(self) -> None:
        before = (self.blank, self.problem)
        self.blank = None if self._survey.problem else self._own
        now = monotonic()
        pulses = {
            n: one.pulse for n, one in self._pulses.items() if now - one.at <= self._pulse_valid_for
        }
        self.problem = self._survey.problem or waits_for(self._copy, self._own, pulses)
        if (self.blank, self.problem) != before:
            self._changed()

    async def _make(self) -> bool:
        """Whether there is a record now."""
        copy, size, members = self._copy, self._own.size, self._own.members
        record = membership.create_blank(copy.volume, self._uuid, size, members)
        data = HealthSignal(
            layer=Layer.STORAGE,
            node=copy.node,
            observer=copy.node,
            probe=ProbeName.NEW_VOLUME,
            state=Health.OK,
            previous=Health.UNKNOWN,
            reason=f"it is new: its copies on {', '.join(members)} hold nothing yet",
        )
        if self._cause is None:
            seen = self._reports.publish(copy.volume, data, None)
            self._cause = Cause(seen, seen)
        try:
            await self._record_store.create(
                record,
                within=CREATE_WITHIN,
                owes=lambda _, first: created(first, copy.node, self._cause),
            )
        except ChangeRefused:
            return True  # somebody else was first
        except HoldfastError as error:
            self.problem = error.problem
            return False
        return True
