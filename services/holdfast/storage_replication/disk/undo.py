"""The undo log of a resync: what the data was before it was overwritten."""

import contextlib
import struct
from collections.abc import Iterable, Iterator, Set
from itertools import groupby

from isal.isal_zlib import crc32

from holdfast.storage_replication.disk.superblock import Geometry
from holdfast.storage_replication.interfaces import BlockFile, Done

NAME = "undo"
KEPT = "kept."
"""How the names of the logs begin that outlast their resync."""
_HEADER = struct.Struct("!4sIQIQI")  # magic, generation, chunk, length, durable, checksum
_SECTOR = 512
_MAGIC = b"HFU2"
_ZEROES = b"HFUZ"
"""A record without data: `length` chunks held zeroes. Only its header takes space on the disk."""
_AHEAD = 2048
"""Records; more than one `save` writes."""
_JOINED = 16
"""Records in one write, at most."""
_END = (1 << 64) - 1
"""Instead of a chunk: not a record, but a word, where the next will be, of how many there are."""

Record = tuple[int, bytes | int, int]
"""Chunk; its old content, or how many chunks from there on held zeroes; and how many records before
it were durable when it was written."""


def whole_size(geometry: Geometry, size: int) -> int:
    """The bytes of a log that can take all of a volume."""
    return (geometry.chunks(size) + 1) * (_SECTOR + geometry.chunk)


def generation_of(file: BlockFile) -> int:
    """The resync that wrote a log. Raises OSError."""
    return int(_HEADER.unpack(file.pread(0, _HEADER.size))[1])


class Chunks(Set[int]):
    """A set of chunks in which neighbours take about a bit each."""

    def __init__(self) -> None:
        self._masks: dict[int, int] = {}

    def update(self, chunks: Iterable[int]) -> None:
        """Add these."""
        masks = self._masks
        for chunk in chunks:
            masks[chunk >> 10] = masks.get(chunk >> 10, 0) | 1 << (chunk & 1023)

    def __contains__(self, chunk: object) -> bool:
        return isinstance(chunk, int) and bool(
            self._masks.get(chunk >> 10, 0) >> (chunk & 1023) & 1
        )

    def __iter__(self) -> Iterator[int]:
        for page, mask in self._masks.items():
            yield from (page << 10 | bit for bit in range(mask.bit_length()) if mask >> bit & 1)

    def __len__(self) -> int:
        return sum(mask.bit_count() for mask in self._masks.values())


class UndoLog:
    """Chunks of one resync (`generation`), each once, in the order of saving.

    A chunk may be overwritten when the `save` of it is done. Only one `save` runs at a time: so a
    record that is whole, but behind a torn one, belongs to a save that was not done, and what it
    holds was not overwritten. Reading ends at the first that is not whole. Torn, or rotten? Each
    record says how many were durable before it: one of these that is not whole was lost. Of the
    last save the mark behind it says so, which is written when it is durable, and not waited for: a
    power loss just then may cost it.
    """

    def __init__(self, file: BlockFile, generation: int, geometry: Geometry) -> None:
        """Reads what is there."""
        self._file = file
        self._generation = generation
        self._record = _SECTOR + geometry.chunk
        self._chunk = geometry.chunk
        self.saved = Chunks()
        self._durable = 0
        """Records. What is read here is made so by `sync`, before anything is saved."""
        self.rotten = False
        """A record that was durable is not whole: what it held is lost, and it leads nowhere."""
        try:
            for chunk, content, _ in self._records():
                self.saved.update(
                    range(chunk, chunk + (content if isinstance(content, int) else 1))
                )
                self._durable += 1
            self.rotten = self._promised(self._durable) > self._durable or self._foreign()
        except OSError:
            self.rotten = True
        self._end = self._durable * self._record

    def sync(self, done: Done) -> None:
        """Durable when done: what was read when it was opened."""
        self._file.sync(done)

    def room_for(self, chunks: int) -> bool:
        """Whether that many more fit."""
        return self._end + chunks * self._record <= self._file.size

    def save(self, chunks: dict[int, bytes], done: Done) -> None:
        """Durable when done; then, and not before, they count as saved. Empty content stands for
        zeroes."""
        end = self._end
        try:
            for records in self._adjacent(self._packed(chunks)):
                self._file.pwrite(end, b"".join(records))
                end += len(records) * self._record
        except OSError as error:
            done(error.errno or 5)
            return
        self._end = end

        def synced(error: int) -> None:
            if not error:
                self.saved.update(chunks)
                self._durable = max(self._durable, end // self._record)
                self._mark(end)
            done(error)

        self._file.sync(synced)

    def entries(self) -> Iterator[tuple[int, bytes]]:
        """Every chunk and its old content, empty for zeroes. Raises OSError."""
        for chunk, content, _ in self._records():
            if isinstance(content, int):
                yield from ((one, b"") for one in range(chunk, chunk + content))
            else:
                yield chunk, content

    def _records(self) -> Iterator[Record]:
        for position in range(0, self._file.size - self._record + 1, self._record):
            record = self._read(position)
            if record is None or record[0] == _END:
                return
            yield record

    def _packed(self, chunks: dict[int, bytes]) -> Iterator[bytes]:
        yield from (self._pack(chunk, data) for chunk, data in chunks.items() if data)
        zeroes = sorted(chunk for chunk, data in chunks.items() if not data)
        for _, neighbours in groupby(enumerate(zeroes), lambda one: one[1] - one[0]):
            run = [chunk for _, chunk in neighbours]
            yield self._header(_ZEROES, run[0], len(run), b"")

    def _adjacent(self, records: Iterable[bytes]) -> Iterator[list[bytes]]:
        """Groups without a gap between their records: few large writes are cheaper."""
        group: list[bytes] = []
        for record in records:
            group.append(record)
            if len(record) < self._record or len(group) == _JOINED:
                yield group
                group = []
        if group:
            yield group

    def _mark(self, end: int) -> None:
        if end == self._end and end + self._record <= self._file.size:
            with contextlib.suppress(OSError):
                self._file.pwrite(end, self._pack(_END, b""))

    def _foreign(self) -> bool:
        """Whether it begins with something that this version does not write: it is not empty."""
        begin = bytes(self._file.pread(0, _HEADER.size))
        return any(begin) and not self._own(*_HEADER.unpack(begin)[:2])

    def _own(self, magic: bytes, generation: int) -> bool:
        return magic in (_MAGIC, _ZEROES) and generation == self._generation

    def _promised(self, first: int) -> int:
        """What those from the `first` on say was durable; none after a torn one says more."""
        start = first * self._record
        end = min(start + _AHEAD * self._record, self._file.size - self._record + 1)
        records = (self._read(position) for position in range(start, end, self._record))
        return max((record[2] for record in records if record is not None), default=0)

    def _read(self, position: int) -> Record | None:
        raw = self._file.pread(position, _HEADER.size)
        magic, generation, chunk, length, durable, checksum = _HEADER.unpack(raw)
        if not self._own(magic, generation) or (magic == _MAGIC and length > self._chunk):
            return None
        data = b"" if magic == _ZEROES else bytes(self._file.pread(position + _SECTOR, length))
        bare = _HEADER.pack(magic, generation, chunk, length, durable, 0)
        if crc32(data, crc32(bare)) != checksum:
            return None
        return chunk, length if magic == _ZEROES else data, durable

    def _pack(self, chunk: int, data: bytes) -> bytes:
        return self._header(_MAGIC, chunk, len(data), data) + data

    def _header(self, magic: bytes, chunk: int, length: int, data: bytes) -> bytes:
        fields = (magic, self._generation, chunk, length, self._durable)
        checksum = crc32(data, crc32(_HEADER.pack(*fields, 0)))
        return _HEADER.pack(*fields, checksum).ljust(_SECTOR, b"\0")
