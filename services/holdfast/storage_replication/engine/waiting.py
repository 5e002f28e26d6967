"""What a standby serves to a guest that arrives by live migration, until it is promoted (V9)."""

import errno
from collections.abc import Callable

from holdfast.storage_replication.engine.admission import MIN_WRITE_COST
from holdfast.storage_replication.engine.replica import Replica
from holdfast.storage_replication.interfaces import Done, Extent, ReadDone, Volume

MOST_HELD = 64 << 20
"""Bytes. One connection has at most 8 MiB in flight, but clients may leave requests behind."""


class WaitingExport:
    """A `Volume` that never changes the copy: it holds requests for the primary of `hand_over`.

    Reads are answered only while the copy follows its primary and nothing is held. QEMU only reads
    while it starts, so a held request shows a guest that runs too early, and must stand still.
    """

    def __init__(self, replica: Replica) -> None:
        self._replica, self._disk = replica, replica.disk
        self._opened = self._disk.superblock
        self._held: list[Callable[[Volume], None]] = []
        self._bytes = 0
        self._primary: Volume | None = None

    @property
    def size(self) -> int:
        """In bytes."""
        return self._disk.superblock.size

    @property
    def spoiled(self) -> str:
        """Why what was read here may be outdated, so that the clients must be cut off; or empty.

        A copy that the record has left out counts again only after a resync.
        """
        own = self._disk.superblock
        if own.epoch != self._opened.epoch:
            return f"{own.primary} became the primary at epoch {own.epoch}"
        if own.resyncs != self._opened.resyncs or own.stale:
            return "the copy has missed writes"
        return "the copy's disk has failed" if self._disk.failed else ""

    @property
    def readable(self) -> bool:
        """Whether a read is answered from the copy now."""
        follows = bool(self._replica.followed) and self._replica.consistent
        return follows and not (self._held or self.spoiled)

    def hand_over(self, primary: Volume) -> None:
        """Pass the held requests on in their order, and all later ones."""
        held, self._held, self._primary = self._held, [], primary
        for request in held:
            request(primary)

    def read(self, offset: int, length: int, done: ReadDone) -> None:
        """As `Volume.read`."""
        if self._primary is not None:
            self._primary.read(offset, length, done)
        elif self.readable:
            try:
                data = self._disk.file.pread(offset, length)
            except OSError as error:
                done(error.errno or errno.EIO, b"")
            else:
                done(0, data)
        else:
            self._hold(lambda to: to.read(offset, length, done), lambda error: done(error, b""))

    def write(self, offset: int, data: memoryview, fua: bool, done: Done) -> None:
        """As `Volume.write`."""
        if self._primary is not None:
            self._primary.write(offset, data, fua, done)
        else:
            kept = memoryview(bytes(data))
            self._hold(lambda to: to.write(offset, kept, fua, done), done, len(kept))

    def flush(self, done: Done) -> None:
        """As `Volume.flush`."""
        if self._primary is not None:
            self._primary.flush(done)
        else:
            self._hold(lambda to: to.flush(done), done)

    def zero(self, offset: int, length: int, punch: bool, fua: bool, done: Done) -> None:
        """As `Volume.zero`."""
        if self._primary is not None:
            self._primary.zero(offset, length, punch, fua, done)
        else:
            self._hold(lambda to: to.zero(offset, length, punch, fua, done), done)

    def extents(self, offset: int, length: int) -> list[Extent]:
        """As `Volume.extents`. While the source may fill any hole, all is told as data."""
        if self._primary is not None:
            return self._primary.extents(offset, length)
        return [(length, False, False)]

    def _hold(self, request: Callable[[Volume], None], refused: Done, size: int = 0) -> None:
        cost = max(size, MIN_WRITE_COST)
        if self._bytes + cost > MOST_HELD:
            refused(errno.ENOBUFS)
            return
        self._bytes += cost
        self._held.append(request)
