"""A copy's generation and samples of its data: the evidence that the copy has not gone back.

The generation is a counter that others remember, so it shows a restored state folder. A sample is
the checksum of a block that was written recently, so it shows a restored data disk. A sample is
stored only when its block is durable, and is durably withdrawn before the block changes again. A
sample that does not match is therefore never the result of a crash.
"""

import struct
import zlib
from collections import deque
from collections.abc import Callable, Iterable

from xxhash import xxh3_64_intdigest

from holdfast.storage_replication.interfaces import BlockFile, Done

NAME = "generation"
SIZE = 512
"""Bytes: one sector, which a disk writes whole or not at all."""
_HEADER = struct.Struct("!4sQI")  # magic, generation, number of samples
_SAMPLE = struct.Struct("!QQ")  # block, checksum
_MAGIC = b"HFG1"
_KEPT, _NEW, _RECENT = 24, 4, 256
"""Samples in all, samples that one generation adds, and the writes that they are chosen from."""


class Generation:
    """The file `generation` of one copy. `failed` is told of a write or sync that fails."""

    def __init__(self, file: BlockFile, data: BlockFile, block: int, failed: Done) -> None:
        """Reads the file; a damaged one is generation 0. Raises OSError."""
        self._file, self._data, self._block, self._failed = file, data, block, failed
        self._wanted, self._samples = _unpack(bytes(file.pread(0, SIZE)))
        self.number = self._wanted
        """Durable, once the first `save` is done."""
        self._candidates: dict[int, int] | None = None
        """Samples whose blocks are being made durable."""
        self._guarded = set(self._samples)
        """Blocks of which the disk has a sample, or may soon have one."""
        self._recent: deque[int] = deque(maxlen=_RECENT)
        self._saving = False
        self._waiting: list[Callable[[], None]] = []

    def matches(self) -> bool:
        """Whether the data agrees with all samples. An unreadable block proves nothing."""
        return all(self._checksum(block) in (None, kept) for block, kept in self._samples.items())

    def discard_samples(self) -> None:
        """Before the first `save`: the samples do not describe this data."""
        self._samples.clear()

    def wrote(self, offset: int) -> None:
        """The data has changed at this offset."""
        self._recent.append(offset)

    def guards(self, offset: int, length: int) -> bool:
        """Whether a sample must be withdrawn before this range changes."""
        first, last = offset // self._block, (offset + length - 1) // self._block
        if last - first < _KEPT:
            return not self._guarded.isdisjoint(range(first, last + 1))
        return any(first <= block <= last for block in self._guarded)

    def withdraw(self, ranges: Iterable[tuple[int, int]], then: Callable[[], None]) -> None:
        """Remove the samples in these ranges (offset, length). `then` is called as by `save`."""
        for offset, length in ranges:
            first, last = offset // self._block, (offset + length - 1) // self._block
            for samples in (self._samples, self._candidates or {}):
                for block in [block for block in samples if first <= block <= last]:
                    del samples[block]
            recent = (at for at in self._recent if not first <= at // self._block <= last)
            self._recent = deque(recent, maxlen=_RECENT)
        self.save(then)

    def advance(self, number: int, then: Callable[[], None]) -> None:
        """Make the data durable, then store this generation with new samples. `then` is called as
        by `save`."""
        chosen = None
        if self._candidates is None:
            chosen = self._candidates = self._choose()
            self._guarded.update(chosen)

        def synced(error: int) -> None:
            if error:
                self._failed(error)
                then()
                return
            if chosen is not None:
                self._samples = dict([*self._samples.items(), *chosen.items()][-_KEPT:])
                self._candidates = None
            self._wanted = max(self._wanted, number)
            self.save(then)

        self._data.sync(synced)

    def save(self, then: Callable[[], None]) -> None:
        """Call `then` when the present state is durable, or the disk has failed."""
        self._waiting.append(then)
        if not self._saving:
            self._write()

    def _write(self) -> None:
        self._saving = True
        waiting, self._waiting = self._waiting, []
        number, stored = self._wanted, set(self._samples)

        def synced(error: int) -> None:
            if error:
                self._failed(error)
            else:
                self.number = number
                self._guarded = {*stored, *self._samples, *(self._candidates or ())}
            self._saving = False
            if self._waiting:
                self._write()
            for then in waiting:
                then()

        try:
            self._file.pwrite(0, _pack(number, self._samples))
        except OSError as error:
            synced(error.errno or 5)
        else:
            self._file.sync(synced)

    def _choose(self) -> dict[int, int]:
        """Spread over the recent writes, the last included: some may be overwritten soon."""
        blocks = list(dict.fromkeys(offset // self._block for offset in reversed(self._recent)))
        self._recent.clear()
        spread = blocks[:: -(-len(blocks) // _NEW)] if blocks else []
        return {block: found for block in spread if (found := self._checksum(block)) is not None}

    def _checksum(self, block: int) -> int | None:
        if (block + 1) * self._block > self._data.size:
            return None
        try:
            return xxh3_64_intdigest(self._data.pread(block * self._block, self._block))
        except OSError:
            return None


def _pack(number: int, samples: dict[int, int]) -> bytes:
    body = _HEADER.pack(_MAGIC, number, len(samples))
    body += b"".join(_SAMPLE.pack(*sample) for sample in samples.items())
    body = body.ljust(SIZE - 4, b"\0")
    return body + zlib.crc32(body).to_bytes(4, "big")


def _unpack(raw: bytes) -> tuple[int, dict[int, int]]:
    magic, number, count = _HEADER.unpack_from(raw)
    if magic != _MAGIC or count > _KEPT or zlib.crc32(raw[:-4]).to_bytes(4, "big") != raw[-4:]:
        return 0, {}
    return number, dict(_SAMPLE.iter_unpack(raw[_HEADER.size :][: count * _SAMPLE.size]))
