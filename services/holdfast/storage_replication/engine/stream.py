"""The one order of writes: to the own disk, and to every member that is fed.

Raises no OSError: a disk that fails does so through `MemberDisk.fail`, for good.
"""

from collections.abc import Callable
from functools import partial

from holdfast.storage_replication.disk.activity import UNSETTLED
from holdfast.storage_replication.disk.member import MemberDisk
from holdfast.storage_replication.engine.flush_times import FlushTimes
from holdfast.storage_replication.engine.frames import (
    MAX_LENGTH,
    MAX_PAYLOAD,
    PUNCH,
    SOLE_ANSWER,
    Kind,
    encode,
)
from holdfast.storage_replication.engine.peer import FED, Peer, Phase
from holdfast.storage_replication.engine.ports import Ports, Settings
from holdfast.storage_replication.engine.unflushed import Unflushed

AT_ONCE, THIS_TURN, WITH_FLUSH = range(3)
"""When a write leaves for the members."""
_MANY_MISSES = 4
"""Of the activity log in one tick: from then on, neighbours become active together."""


class Watch:
    """Notices writes to a range, from now until `close`."""

    def __init__(self, offset: int, length: int, watches: list[Watch]) -> None:
        self.offset, self.length, self._watches = offset, length, watches
        self.written = False
        watches.append(self)

    def close(self) -> None:
        """May be repeated."""
        if self in self._watches:
            self._watches.remove(self)


class Stream:
    """`changed` is called when something has become durable here."""

    def __init__(
        self, disk: MemberDisk, ports: Ports, settings: Settings, changed: Callable[[], None]
    ) -> None:
        self.disk, self.epoch = disk, disk.superblock.epoch
        self._ports, self._changed = ports, changed
        self._neighbours = settings.neighbours
        self._chunk = disk.geometry.chunk
        self.seq = 0
        """Of the last write or flush."""
        self.written = 0
        """Of the last write."""
        self.bytes_written = 0
        """By clients, since the promotion."""
        self.synced = -1
        """Everything up to here is durable on the own disk; -1: nothing is known to be."""
        self.maps_ready = False
        """Dirty maps are on disk and valid: only then may they replace the activity log."""
        self._cleaning = False
        self.ended = False
        """The role is over: what is still under way says nothing about whoever has the disk now."""
        self.flushing = 0
        """Of the last flush."""
        self._flush_due = False
        """A flush is to begin when the own disk has ended the last one."""
        self._awaited = 0
        """Of the last write that is answered before it is durable."""
        self.flush_times = FlushTimes()
        """Of the own disk."""
        self.unflushed = Unflushed(settings.unflushed)
        self.misses = 0
        """Writes that have missed the activity log since the last tick."""
        self.watches: list[Watch] = []
        self.peers: dict[str, Peer] = {}
        self._fed: list[Peer] = []
        self._mapped: list[Peer] = []

    def sort(self) -> None:
        """To be called when a peer's phase has changed."""
        self._fed = [peer for peer in self.peers.values() if peer.phase in FED]
        self._mapped = [peer for peer in self.peers.values() if peer.phase not in FED]

    def prepare(self, offset: int, length: int, then: Callable[[], None]) -> None:
        """Remove one reason why a range is not `MemberDisk.ready`, and call `then`."""
        disk = self.disk
        if disk.generation.guards(offset, length):
            disk.generation.withdraw([(offset, length)], then)
            return
        extents = self._to_activate(disk.geometry.extents_of(offset, length))
        start = extents.start * disk.geometry.extent
        size = min(len(extents) * disk.geometry.extent, disk.superblock.size - start, MAX_LENGTH)
        for peer in self._fed:
            if peer.link is not None:
                # Their logs are synced beside this one, and not after it.
                header = encode(Kind.ACTIVATE, self.epoch, self.seq, offset=start, length=size)
                peer.link.send(header, at_once=True)

        def activated() -> None:
            disk.activity.touch(extents, self.seq)
            then()

        disk.activity.activate(extents, activated)
        self.relieve()

    def _to_activate(self, needed: range) -> range:
        """With neighbours if misses are frequent, so that a large volume is soon warm."""
        activity, step = self.disk.activity, self._neighbours
        self.misses += 1
        end = self.disk.geometry.extents(self.disk.superblock.size)
        wide = range(needed.start // step * step, min(-(-needed.stop // step) * step, end))
        fits = not activity.limit or len(activity.active) + len(wide) <= activity.limit
        return wide if fits and self.misses > _MANY_MISSES else needed

    def write(
        self, offset: int, data: bytes | memoryview, now: float, leaves: int = THIS_TURN
    ) -> int:
        """Send and apply; its extents are active. The sequence number; 0: the disk failed.

        The members first: they work at it meanwhile. If the own disk fails then, they have what
        nobody was told of, as after any crash.
        """
        self._awaited = seq = self._send_write(offset, data, now, leaves)
        return self._apply(offset, data, seq)

    def write_and_flush(self, offset: int, data: bytes | memoryview, now: float, fua: bool) -> int:
        """As `write` and then `flush`, in one message to each member.

        `fua`: nobody waits for the write alone.
        """
        busy = self._syncing()
        seq = self._send_write(offset, data, now, WITH_FLUSH if fua or not busy else AT_ONCE)
        if not fua:
            self._awaited = seq
        if busy:
            self._flush_due = True
            return self._apply(offset, data, seq)
        flush = self._send_flush(now)
        if not self._apply(offset, data, seq):
            return 0
        self._sync(flush)
        return seq

    def _send_write(self, offset: int, data: bytes | memoryview, now: float, leaves: int) -> int:
        length = len(data)
        if length <= MAX_PAYLOAD:
            self._distribute(Kind.WRITE, offset, length, data, 0, now, leaves)
        else:
            view = memoryview(data)
            for start in range(0, length, MAX_PAYLOAD):
                part = view[start : start + MAX_PAYLOAD]
                self._distribute(Kind.WRITE, offset + start, len(part), part, 0, now, leaves)
        return self.seq

    def _apply(self, offset: int, data: bytes | memoryview, seq: int) -> int:
        try:
            self.disk.file.pwrite(offset, data)
        except OSError as error:
            self.disk.fail(error.errno or 5)
            return 0
        return self._touched(offset, len(data), seq)

    def zero(self, offset: int, length: int, punch: bool, now: float) -> int:
        """As `write`; at most MAX_LENGTH."""
        self._distribute(Kind.ZERO, offset, length, b"", PUNCH if punch else 0, now, AT_ONCE)
        self._awaited = self.seq
        try:
            self.disk.file.zero(offset, length, punch)
        except OSError as error:
            self.disk.fail(error.errno or 5)
            return 0
        return self._touched(offset, length, self.seq)

    def rewrite(self, offset: int, length: int, contents: dict[str, bytes]) -> int:
        """As `write`, with a content for each copy that is to change."""
        self.seq = seq = self.seq + 1
        own = contents.get(self.disk.superblock.member)
        for peer in self.peers.values():
            # One that lacks writes may already have been compared there.
            data = contents.get(peer.name) if peer.phase is Phase.STREAMING else own
            if data is not None and peer.phase in FED:
                self.send(peer, Kind.WRITE, offset=offset, length=length, payload=data)
            elif data is not None:
                peer.dirty.set_range(offset // self._chunk, (offset + length - 1) // self._chunk)
        return self._touched(offset, length, seq) if own is None else self._apply(offset, own, seq)

    def _touched(self, offset: int, length: int, seq: int) -> int:
        self.written = seq
        self.disk.changed(offset, length, seq)
        for watch in self.watches:
            watch.written |= watch.offset < offset + length and offset < watch.offset + watch.length
        return seq

    def _distribute(
        self,
        kind: Kind,
        offset: int,
        length: int,
        data: bytes | memoryview,
        flags: int,
        now: float,
        leaves: int,
    ) -> None:
        self.seq = seq = self.seq + 1
        self.bytes_written += len(data)
        self.unflushed.wrote(len(data))
        header = b""
        first, last = offset // self._chunk, (offset + length - 1) // self._chunk
        for peer in self._fed:
            if peer.lag is not None and peer.counts:
                peer.lag.wrote(seq, length, now)
            if peer.resync is not None and peer.resync.skips(first, last):
                continue
            if peer.backlog is not None:
                peer.backlog.sent(seq, len(data))
            header = header or encode(
                kind, self.epoch, seq, offset=offset, length=length, payload=data, flags=flags
            )
            if peer.link is None:
                continue
            if leaves == WITH_FLUSH:
                peer.link.hold(header, data)
            else:
                peer.link.send(header, data, at_once=leaves == AT_ONCE)
        for peer in self._mapped:
            if peer.lag is not None and peer.counts:
                peer.lag.wrote(seq, length, now)
            peer.dirty.set_range(first, last)

    def send(self, peer: Peer, kind: Kind, **fields: int | bytes | memoryview) -> None:
        """A frame to one member, numbered with the last write: it comes after it."""
        if peer.link is not None:
            payload = fields.get("payload", b"")
            assert not isinstance(payload, int)
            header = encode(kind, self.epoch, self.seq, **fields)  # type: ignore[arg-type]
            peer.link.send(header, payload)

    def flush(self) -> int:
        """For a client. What was written so far is durable once the returned number is flushed.

        The own disk runs one sync at a time, so all that are asked for meanwhile share the next.
        """
        if self.flushing > self.written:
            return self.flushing
        if self._syncing():
            self._flush_due = True
            return self.seq + 1
        return self.barrier()

    def barrier(self) -> int:
        """Make durable what was written so far, here and at everybody who is fed."""
        seq = self._send_flush(self._ports.now())
        self._sync(seq)
        return seq

    def _syncing(self) -> bool:
        return self.flushing > max(self.synced, 0)

    def _send_flush(self, now: float) -> int:
        self.seq = self.flushing = seq = self.seq + 1
        self._flush_due = False
        size = self.unflushed.flushing(seq, now)
        for peer in self._fed:
            flags = 0
            if peer.phase is Phase.STREAMING:
                peer.flush_times.began(seq, now)
                if peer.lag is not None:
                    peer.lag.flushing(seq, size)
                # The lag of an async member goes by what it has applied.
                if peer.lag is None and peer.applied >= self._awaited:
                    flags = SOLE_ANSWER
            if peer.link is not None:
                # They sync while this disk does.
                peer.link.send(encode(Kind.FLUSH, self.epoch, seq, flags=flags), at_once=True)
        self.flush_times.began(seq, now)
        return seq

    def _sync(self, seq: int) -> None:
        self.disk.file.sync(partial(self._synced, seq))

    def _synced(self, seq: int, error: int) -> None:
        if error:
            self.disk.fail(error)
        if self.ended:
            return
        self.flush_times.ended(seq, self._ports.now())
        self.synced = max(self.synced, seq)
        if self._flush_due:
            self.barrier()
        self.relieve()
        self._changed()

    def relieve(self) -> None:
        """Make room in the activity log if somebody waits for it: what is durable goes first."""
        activity = self.disk.activity
        if activity.pressed:
            self.clean()
            if activity.pressed and self.flushing < activity.coldest(1):
                self.barrier()

    def safe(self) -> int:
        """Up to here every member that is fed, and the own disk, have made all durable."""
        return min(self.synced, *(peer.flushed for peer in self._fed), self.seq)

    def clean(self, up_to: int = UNSETTLED, then: Callable[[], None] = lambda: None) -> None:
        """Let extents become inactive on which all agree durably: the coldest if room is wanted,
        else all that were last written up to that sequence number. `then` is called afterwards.

        Members that are not fed differ as their dirty maps say, so these are saved first. What
        changes while they are saved has a higher number than `target`, and stays active. But a
        member that counts and lacks something may become the primary, and would not know our map
        of it: until it has caught up, or the record has it no more, all stays active.
        """
        activity = self.disk.activity
        target = min(self.safe(), up_to)
        if activity.pressed:
            # So many that a quarter of it is free, also if more were active for a while.
            surplus = len(activity.active) - activity.limit * 3 // 4
            target = min(target, activity.coldest(max(1, surplus)))
        if self._cleaning or not self.maps_ready or target < 0 or self._lacking():
            then()
            return
        self._cleaning = True
        waiting = [peer.dirty for peer in self.peers.values() if peer.dirty.unsaved]
        left = len(waiting)

        def saved(error: int) -> None:
            nonlocal left
            left -= 1
            if error:
                self.disk.fail(error)
            elif left <= 0 and not self.ended:
                self._clean_up_to(target, then)

        if not waiting:
            self._clean_up_to(target, then)
        for bitmap in waiting:
            bitmap.save(saved)

    def _lacking(self) -> bool:
        """Whether somebody lacks something who may become the primary."""
        return any(peer.counts and not peer.caught_up for peer in self.peers.values())

    def _clean_up_to(self, target: int, then: Callable[[], None]) -> None:
        self._cleaning = False
        for peer in self._fed:
            if peer.link is not None:
                peer.link.send(encode(Kind.CLEAN, self.epoch, target))
        self.disk.activity.clean(target)
        then()
