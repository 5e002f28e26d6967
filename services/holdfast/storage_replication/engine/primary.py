"""A volume's primary, which the NBD server serves: admits requests and orders them."""

import errno
from functools import partial

from holdfast.storage_replication.disk.member import MemberDisk
from holdfast.storage_replication.engine.admission import (
    Admission,
    Applied,
    DeferredWrite,
    HeldRequests,
    QueuedWrite,
    UnappliedWrites,
    ZeroWindow,
    all_done,
)
from holdfast.storage_replication.engine.checkpoints import Checkpoints
from holdfast.storage_replication.engine.flush_pattern import FlushPattern
from holdfast.storage_replication.engine.frames import MAX_LENGTH, Frame
from holdfast.storage_replication.engine.links import Links
from holdfast.storage_replication.engine.membership import Membership
from holdfast.storage_replication.engine.ports import DiskFailed, Ports, Settings, VerifyCut
from holdfast.storage_replication.engine.ranges import Ranges
from holdfast.storage_replication.engine.replies import Replies
from holdfast.storage_replication.engine.stream import AT_ONCE, THIS_TURN, Stream
from holdfast.storage_replication.engine.upkeep import Upkeep
from holdfast.storage_replication.interfaces import Done, Extent, Link, ReadDone


class Primary:
    """A `Volume`. Made by `engine.promotion.promote`; driven as engine/DESIGN.md says."""

    def __init__(self, disk: MemberDisk, ports: Ports, settings: Settings) -> None:
        self.disk, self._ports, self._settings = disk, ports, settings
        self.now = ports.now
        self.stream = Stream(disk, ports, settings, self._advance)
        self.members = Membership(self.stream, ports, settings, self._advance)
        self.counted = self.members.counted
        self.checkpoints = Checkpoints(self.stream, settings, self.now())
        self._links = Links(self.stream, self.members, self.checkpoints, ports, self._advance)
        self.upkeep = Upkeep(self.stream, self.members, ports, settings)
        self.ranges = Ranges(self.stream, self._later, ports.report)
        self._unapplied = UnappliedWrites(settings.held)
        self.replies = Replies(
            disk, self.counted, self._unapplied, self.now, self.upkeep.latency, self.ranges.recover
        )
        self._held = HeldRequests()
        self._pattern = FlushPattern()
        self._admission = Admission(
            self._unapplied,
            self._held,
            ZeroWindow(2 * ports.slices.most),
            self.stream,
            ports.slices,
            self.now,
            lambda: self._shut(self.now()),
            lambda: self._ended,
            self._applied,
        )
        self._ended = self._holds = 0
        self._advancing = False
        disk.on_failure = self._failed

    @property
    def size(self) -> int:
        """In bytes."""
        return self.disk.superblock.size

    @property
    def consistent(self) -> bool:
        """Whether a view may be cut, as far as the copy can tell: the record must count it, too."""
        return not (self._ended or self.counted.deposed)

    def hold(self) -> None:
        """Apply no new write until `release`."""
        self._holds += 1

    def release(self) -> None:
        """End one `hold`."""
        self._holds -= 1
        self._advance()

    def suspect(self) -> None:
        """What a member that counts may lack is not read before it was compared (V4)."""
        for peer in self.members.peers.values():
            if peer.counts and peer.lag is None:
                self.replies.reads.suspect(peer.dirty)

    def renew(self, valid_until: float) -> None:
        """The node's lease lasts until then."""
        self.replies.valid_until = valid_until
        self._advance()

    def tick(self) -> None:
        """About ten times a second."""
        if not self._ended:
            self.upkeep.tick()
            self.checkpoints.tick(self.now())
            self._advance()

    def link_up(self, member: str, link: Link) -> None:
        """A connection to a member is open."""
        if self._ended:
            link.close()
        else:
            self._links.up(member, link)

    def link_down(self, member: str, link: Link) -> None:
        """It is gone."""
        if not self._ended:
            self._links.down(member, link)

    def frame_received(self, member: str, link: Link, frame: Frame, payload: bytes) -> None:
        """In the order of arrival."""
        if not self._ended:
            self._links.received(member, link, frame, payload)

    def write(self, offset: int, data: memoryview | bytes, fua: bool, done: Done) -> None:
        """As `Volume.write`."""
        length = len(data)
        if self._refused(offset, length, done):
            return
        now = self.now()
        late = self._held or self._shut(now) or self._unapplied.over(offset, length)
        flush = fua or self._pattern.wrote()
        if not late and self.disk.ready(offset, length):
            if flush:
                seq = self.stream.write_and_flush(offset, data, now, fua)
            else:
                # Alone it leaves at once; what comes while others are under way is collected.
                leaves = THIS_TURN if self.replies.pending else AT_ONCE
                seq = self.stream.write(offset, data, now, leaves)
            self._applied(Applied(offset, length, fua, done, now, seq))
            return
        copy = bytes(data)

        def apply(_offset: int, _length: int, began: float) -> int:
            return self.stream.write(offset, copy, began)

        self._later(DeferredWrite(offset, length, fua, done, apply), kept=length)

    def zero(self, offset: int, length: int, punch: bool, fua: bool, done: Done) -> None:
        """As `Volume.zero`."""
        if self._refused(offset, length, done):
            return

        def apply(offset: int, length: int, began: float) -> int:
            return self.stream.zero(offset, length, punch, began)

        starts = range(offset, offset + length, MAX_LENGTH)
        part_done = all_done(len(starts), done)
        for start in starts:
            size = min(MAX_LENGTH, offset + length - start)
            late = DeferredWrite(start, size, fua, part_done, apply, self._ports.slices.most)
            self._later(late, kept=0)

    def flush(self, done: Done) -> None:
        """As `Volume.flush`."""
        self._pattern.flushed()
        if self._ended:
            done(self._ended)
        elif not self._held and not self._shut(now := self.now()):
            self._flush(done, now)
        elif not self._held.add_flush(partial(self._flush, done), done):
            done(errno.ENOBUFS)

    def drain(self, done: Done) -> None:
        """A flush that waits for connected async members, too. To be called when nothing is written
        any more."""
        self.counted.draining = True
        self.members.recount()
        self.flush(done)

    def read(self, offset: int, length: int, done: ReadDone) -> None:
        """As `Volume.read`; waits while a failover could take back what it would return (V4)."""
        if self._ended:
            done(self._ended, b"")
        elif length <= 0 or offset < 0 or offset + length > self.size:
            done(errno.EINVAL, b"")
        elif self.upkeep.comparing:
            began = self.now()
            self.replies.reads.read(offset, length, done)
            self.upkeep.latency(began, self.now())
        else:
            self.replies.reads.read_in_parallel(offset, length, done, self._ports.slices)

    def extents(self, offset: int, length: int) -> list[Extent]:
        """As `Volume.extents`. What is not settled yet is told as data."""
        if self.replies.reads.must_wait(offset, length):
            return [(length, False, False)]
        return self.disk.file.extents(offset, length)

    # Writing.

    def _refused(self, offset: int, length: int, done: Done) -> bool:
        if self._ended:
            done(self._ended)
        elif length <= 0 or offset < 0 or offset + length > self.size:
            done(errno.EINVAL)
        else:
            return False
        return True

    def _shut(self, now: float) -> bool:
        """Whether new writes must wait."""
        return (
            self.counted.blocked
            or self._holds > 0
            or now >= self.replies.valid_until
            or self.replies.pending.bytes > self._settings.window
            or self.stream.unflushed.bytes > self.stream.unflushed.limit
            or (bool(self.counted.following) and self.counted.exceeded(now))
            or (bool(self.counted.backlogs) and self.counted.flooded)
        )

    def _later(self, late: DeferredWrite, kept: int) -> None:
        """Apply it when it may be let in; perhaps now."""
        number = self._unapplied.enter(late.offset, late.length, kept)
        if number:
            QueuedWrite(self._admission, late, number).submit()
        else:
            late.done(errno.ENOBUFS)

    def _applied(self, one: Applied) -> None:
        if not one.seq or self._ended:
            one.done(self._ended or errno.EIO)
            return
        done = None if one.fua else one.done
        self.replies.pending.add(one.seq, one.offset, one.length, done, one.began)
        if one.fua:
            self._flush(one.done, one.began)
        elif not self.counted.waited:
            self._advance()

    def _flush(self, done: Done, began: float | None = None) -> None:
        began = self.now() if began is None else began
        seq = self.stream.flush()
        if self._ended:  # the disk has failed in that call
            done(self._ended)
            return
        self.replies.flushes.append((seq, done, began))
        self._advance()

    def _advance(self) -> None:
        """Something has changed: answer whatever can be answered, let in whatever may come in."""
        if self._advancing or self._ended:
            return
        self._advancing = True
        try:
            replies, moved = self.replies, True
            while moved and not self._ended:
                self._write_back()
                answered = replies.acknowledge()
                answered |= replies.answer_flushes()
                moved = replies.answer_reads()
                moved |= self._release()
                # Whoever was told may have written more.
                moved |= answered and bool(replies.pending)
        finally:
            self._advancing = False

    def _write_back(self) -> None:
        unflushed = self.stream.unflushed
        if unflushed.bytes:
            if unflushed.ends_with(durable := self.counted.flushed()):
                unflushed.flushed(durable, self.now())
            if unflushed.due:
                self.stream.flush()

    def _release(self) -> bool:
        moved = False
        while self._held and not self._shut(self.now()):
            self._held.release()
            moved = True
        return moved

    def close(self) -> None:
        """Leave the role: nothing is answered any more but ESHUTDOWN."""
        self._end(errno.ESHUTDOWN)

    def _failed(self, error: int) -> None:
        self._ports.report(DiskFailed(error))
        self._end(errno.EIO)

    def _end(self, error: int) -> None:
        """Everybody who waits is told. From now on nobody is taken for lost, or let go of: after a
        failure of the own disk, the others have what this one may not."""
        failed, self._ended = error == errno.EIO, self._ended or error
        self.stream.ended = True
        why = "the disk of its primary failed" if failed else "its primary has another role"
        for peer in self.members.peers.values():
            if peer.link is not None:
                peer.link.close()
            if peer.verify is not None:
                peer.verify = None
                self._ports.report(VerifyCut(peer.name, why))
        self.replies.end(error)
        self._held.end(error)
        self.disk.activity.abandon()
        for peer in self.members.peers.values():
            peer.abandon_fetches()
