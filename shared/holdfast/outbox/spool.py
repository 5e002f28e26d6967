"""The spool: a producer's events on disk, from the moment they are emitted until acknowledged.

Segment files `NNNNNNNN.seg` hold one record a line: CRC-32 in hex, a space, the envelope's JSON.
A record is written with one `write` before `append` returns, so a killed process loses nothing;
`sync` makes what was written survive a power cut, and must come before publishing. The cursor
records how far the events are acknowledged. Reading back, and what becomes of
damaged files, is in `holdfast.outbox.spool_reader`.

The cursor has two slots, written alternately, so one is whole whatever happens during a write. It
holds the chain's head, so that damaged records never make a producer fork its chain.
"""

import errno
import os
import zlib
from pathlib import Path

import msgspec

from holdfast.errors import HoldfastError
from holdfast.events import ChainHead, Envelope
from holdfast.events.chain import head_after
from holdfast.local import disk_reserve
from holdfast.local.files import replace_atomically

SLOT_BYTES = 512
SEGMENT_BYTES = 1024 * 1024
ROOM = 2 * SEGMENT_BYTES
"""Of the disk, kept for the current segment: it grows on when others have filled the rest."""
SPOOL_BYTES = 64 * 1024 * 1024
RESERVE_LEFT = 0.5
"""The part of the disk's reserve that a backlog leaves: without room the bus cannot come back."""


class _Slot(msgspec.Struct, frozen=True):
    sequence: int
    hash: str


class Cursor:
    """The acknowledged head, in memory and on disk."""

    def __init__(self, path: Path) -> None:
        """Open or create it. Raises OSError."""
        self._file = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        self._writes = 0
        self.head = ChainHead()
        self.known = False
        """Whether `head` was read or is the start; not known: both slots are damaged."""
        if os.fstat(self._file).st_size == 0:
            self.advance(self.head)
        for index in (0, 1):
            found = _decode(os.pread(self._file, SLOT_BYTES, index * SLOT_BYTES))
            if found is not None and found.sequence >= self.head.sequence:
                self.head, self.known = found, True
                self._writes = index + 1

    def advance(self, head: ChainHead) -> None:
        """Store a later head; it survives a crash of the process at once. Raises OSError."""
        os.pwrite(self._file, _encode(head), self._writes % 2 * SLOT_BYTES)
        self._writes += 1
        self.head = head

    def sync(self) -> None:
        """Make it survive a power cut. Without, events are published again and deduplicated."""
        os.fdatasync(self._file)

    def close(self) -> None:
        """Close the file."""
        os.close(self._file)


def _encode(head: ChainHead) -> bytes:
    payload = msgspec.json.encode(_Slot(head.sequence, head.hash))
    return (b"%08x %s" % (zlib.crc32(payload), payload)).ljust(SLOT_BYTES, b"\n")


def _decode(slot: bytes) -> ChainHead | None:
    checksum, _, payload = slot.rstrip(b"\n").partition(b" ")
    if checksum != b"%08x" % zlib.crc32(payload):
        return None
    try:
        found = msgspec.json.decode(payload, type=_Slot)
    except msgspec.DecodeError:
        return None
    return ChainHead(found.sequence, found.hash)


class SpoolError(HoldfastError):
    """The spool cannot be read or written."""


class SpoolFull(SpoolError):
    """No room, in the spool's own bound or on the disk: the event was not recorded."""


class Segment:
    """One file of the spool and the sequence number of its last record (0: empty)."""

    def __init__(self, path: Path, last: int, size: int) -> None:
        self.path, self.last, self.size = path, last, size


class Spool:
    """Appends at the end, forgets acknowledged segments at the front. Made by `spool_reader`."""

    def __init__(
        self,
        folder: Path,
        segments: list[Segment],
        head: ChainHead,
        cursor: Cursor,
        limit: int = SPOOL_BYTES,
    ) -> None:
        self.folder = folder
        self.segments = segments
        self.head = head
        self.cursor = cursor
        self.limit = limit
        self._number = max((int(segment.path.stem) for segment in segments), default=0)
        self._file: int | None = None
        self._retired: list[int] = []

    @property
    def depth(self) -> int:
        """Events not yet acknowledged."""
        return self.head.sequence - self.cursor.head.sequence

    def append(self, envelope: Envelope, raw: bytes) -> None:
        """Write one sealed event, the successor of `head`. Raises SpoolFull or SpoolError."""
        record = encode_record(raw)
        used = sum(segment.size for segment in self.segments)
        if used + len(record) > self.limit:
            raise SpoolFull(
                f"{self.depth} events wait to be published, {used} of {self.limit} bytes used",
                place=str(self.folder),
                cure="bring the bus back: are nats-servers running at a majority of the places?",
            )
        segment = self._segment_for(len(record))
        self._write(segment, record)
        segment.size += len(record)
        segment.last = int(envelope.sequence)
        self.head = head_after(envelope)

    def sync(self) -> None:
        """Make everything appended before this call survive a power cut. Blocks: call in a thread.

        Only this closes files: an append may start a new segment while it runs.
        """
        retired, self._retired = self._retired, []
        current = self._file
        try:
            for file in retired:
                os.fdatasync(file)
                os.close(file)
            if current is not None:
                os.fdatasync(current)
            self.cursor.sync()
        except OSError as error:
            raise unusable(self.folder, error) from error

    def acknowledge(self, head: ChainHead) -> None:
        """Everything up to `head` is in the stream: advance the cursor, drop finished segments."""
        self.cursor.advance(head)
        while len(self.segments) > 1 and self.segments[0].last <= head.sequence:
            self.segments.pop(0).path.unlink(missing_ok=True)

    def replace_waiting(self, records: bytes, head: ChainHead) -> None:
        """These records, which end at `head`, replace all others. Raises OSError.

        After a crash in between, the later segments no longer follow, and are set aside.
        """
        self._retire()
        self.sync()
        first, *later = self.segments
        replace_atomically(first.path, records, sync=True)
        for segment in later:
            segment.path.unlink()
        self.segments, self.head = [Segment(first.path, head.sequence, len(records))], head

    def close(self) -> None:
        """Sync and close the files."""
        self._retire()
        self.sync()
        self.cursor.close()

    def _segment_for(self, size: int) -> Segment:
        current = self.segments[-1] if self.segments else None
        if current is not None:
            if self._file is None:
                self._file = self._open(current.path)
                disk_reserve.keep(self._file, ROOM)
            if current.size + size <= SEGMENT_BYTES:
                return current
        if len(self.segments) > 1 and not self._may_grow():
            if self.segments[-1].size + size <= ROOM:
                return self.segments[-1]
            raise unusable(self.folder, OSError(errno.ENOSPC, os.strerror(errno.ENOSPC)))
        path = self.folder / f"{self._number + 1:08d}.seg"
        file = self._open(path)
        if (
            not disk_reserve.keep(file, ROOM)
            and current is not None
            and current.size + size <= ROOM
        ):
            os.close(file)
            path.unlink()
            return current
        self._retire()
        self._file = file
        self._number += 1
        self.segments.append(Segment(path, 0, 0))
        return self.segments[-1]

    def _may_grow(self) -> bool:
        try:
            return disk_reserve.room(self.folder, leaving=RESERVE_LEFT) >= ROOM
        except OSError as error:
            raise unusable(self.folder, error) from error

    def _open(self, path: Path) -> int:
        try:
            return os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o600)
        except OSError as error:
            raise unusable(self.folder, error) from error

    def _write(self, segment: Segment, record: bytes) -> None:
        assert self._file is not None
        try:
            written = os.write(self._file, record)
            if written != len(record):
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        except OSError as error:
            os.ftruncate(self._file, segment.size)
            disk_reserve.keep(self._file, ROOM)
            raise unusable(self.folder, error) from error

    def _retire(self) -> None:
        if self._file is not None:
            os.ftruncate(self._file, os.fstat(self._file).st_size)  # its room is for others now
            self._retired.append(self._file)
            self._file = None


def encode_record(envelope: bytes) -> bytes:
    """One line of a segment."""
    return b"%08x %s\n" % (zlib.crc32(envelope), envelope)


def unusable(folder: Path, error: OSError) -> SpoolError:
    """The typed error for what the operating system said."""
    if error.errno in (errno.ENOSPC, errno.EDQUOT):
        return SpoolFull(
            "the disk is full: the event was not recorded",
            place=str(folder),
            cure="free space on this file system; the service then continues",
        )
    return SpoolError(
        f"cannot write: {error.strerror}",
        place=str(folder),
        cure="is the state folder on a writable file system and owned by this service's user?",
    )
