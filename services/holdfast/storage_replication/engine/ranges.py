"""Reads and writes a range of single copies: for repairs, and where the own disk cannot be read."""

import errno
from collections.abc import Callable, Collection
from functools import partial

from holdfast.storage_replication.engine.admission import DeferredWrite, all_done
from holdfast.storage_replication.engine.frames import MAX_PAYLOAD, Kind
from holdfast.storage_replication.engine.peer import Phase
from holdfast.storage_replication.engine.ports import Event, RangeRecovered
from holdfast.storage_replication.engine.stream import Stream, Watch
from holdfast.storage_replication.interfaces import Done, ReadDone

MAX_FETCHES = 64
"""Unanswered by one member."""


class Ranges:
    """Of one primary. `admit` queues a write that holds so many bytes of data."""

    def __init__(
        self,
        stream: Stream,
        admit: Callable[[DeferredWrite, int], None],
        report: Callable[[Event], None],
    ) -> None:
        self._stream, self._admit, self._report = stream, admit, report

    def watch(self, offset: int, length: int) -> Watch:
        """Notice writes to a range, until the result is closed."""
        return Watch(offset, length, self._stream.watches)

    def fetch(self, member: str, offset: int, length: int, done: ReadDone) -> None:
        """What a member's disk holds at this point of the write order; at most MAX_PAYLOAD.

        ENOTCONN: the member does not have all writes.
        """
        peer = self._stream.peers.get(member)
        if peer is None or peer.phase is not Phase.STREAMING or self._stream.ended:
            done(errno.ENOTCONN, b"")
        elif len(peer.fetches) >= MAX_FETCHES:
            done(errno.ENOBUFS, b"")
        else:
            peer.fetches.append((offset, length, done))
            self._stream.send(peer, Kind.FETCH, offset=offset, length=length)

    def rewrite(
        self,
        watch: Watch,
        contents: dict[str, bytes],
        done: Done,
        compared: Collection[str] | None = None,
    ) -> None:
        """Durably give each named copy its content for a watched range of at most MAX_PAYLOAD.

        A member that is not among the `compared` copies is added with the primary's content.
        ESTALE: a client has written there. ENOTCONN: a named member does not have all writes.
        """
        stream, refusal = self._stream, 0

        def apply(offset: int, length: int, _began: float) -> int:
            nonlocal refusal
            ready = {name for name, peer in stream.peers.items() if peer.phase is Phase.STREAMING}
            own = stream.disk.superblock.member
            if watch.written:
                refusal = errno.ESTALE
            elif contents.keys() - ready - {own}:
                refusal = errno.ENOTCONN
            if compared is not None and own in contents:
                contents.update(dict.fromkeys(ready - set(compared), contents[own]))
            return 0 if refusal else stream.rewrite(offset, length, contents)

        def ended(error: int) -> None:
            done(refusal or error)

        late = DeferredWrite(watch.offset, watch.length, True, ended, apply)
        self._admit(late, sum(map(len, contents.values())))

    def recover(self, offset: int, length: int, done: ReadDone) -> None:
        """Read a range that the own disk has refused. Unreadable blocks come from a member that has
        all writes, and are written here again, which makes the disk remap them.

        ESTALE: a client has written there meanwhile, so read again.
        """
        disk = self._stream.disk
        block = disk.geometry.block
        first, end = offset // block * block, -(-(offset + length) // block) * block
        data, bad = self._read_blocks(first, min(end, disk.superblock.size))
        watch = self.watch(offset, length)

        def ended(error: int) -> None:
            watch.close()
            error = errno.ESTALE if watch.written else error
            done(error, b"" if error else data[offset - first :][:length])

        part_done = all_done(len(bad) + 1, ended)
        for start, size in bad:
            target = memoryview(data)[start - first :][:size]
            self._replace(self.watch(start, size), target, list(self._stream.peers), part_done)
        part_done(0)

    def _read_blocks(self, first: int, end: int) -> tuple[bytearray, list[tuple[int, int]]]:
        """What can be read, and the ranges that cannot."""
        file, block = self._stream.disk.file, self._stream.disk.geometry.block
        data, bad = bytearray(end - first), list[tuple[int, int]]()
        for at in range(first, end, block):
            size = min(block, end - at)
            try:
                data[at - first : at - first + size] = file.pread(at, size)
            except OSError:
                joins = bad and sum(bad[-1]) == at and bad[-1][1] < MAX_PAYLOAD
                start, before = bad.pop() if joins else (at, 0)
                bad.append((start, before + size))
        return data, bad

    def _replace(self, watch: Watch, target: memoryview, members: list[str], done: Done) -> None:
        """From the first of `members` that can read the range."""
        if not members:
            watch.close()
            done(errno.EIO)
            return

        def fetched(error: int, data: bytes | bytearray | memoryview) -> None:
            if error:
                self._replace(watch, target, members[1:], done)
                return
            target[:] = data
            done(0)
            own = self._stream.disk.superblock.member
            self.rewrite(watch, {own: bytes(data)}, partial(self._rewritten, watch, members[0]))

        self.fetch(members[0], watch.offset, watch.length, fetched)

    def _rewritten(self, watch: Watch, member: str, error: int) -> None:
        watch.close()
        if not error:
            self._report(RangeRecovered(member, watch.offset, watch.length))
