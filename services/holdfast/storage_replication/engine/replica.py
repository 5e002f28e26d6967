"""A member that follows a primary.

Frames are taken in order. One that changes data waits until its extents are active and, in a
resync, what it overwrites is in the undo log: both durable. Others wait behind it.
"""

import contextlib
from collections import deque
from collections.abc import Callable
from functools import partial

import msgspec

from holdfast.storage_replication.disk.member import MemberDisk
from holdfast.storage_replication.engine import disputed, growth, handshake
from holdfast.storage_replication.engine.digests import digests, read_digests, seed_of
from holdfast.storage_replication.engine.frames import (
    FAST,
    HOLE,
    IN_PLACE,
    KEEP,
    PUNCH,
    SOLE_ANSWER,
    VERIFY,
    Frame,
    Kind,
    encode,
)
from holdfast.storage_replication.engine.handshake import Hello, Welcome, pack_active
from holdfast.storage_replication.engine.ports import DiskFailed, Event, TimeSlices
from holdfast.storage_replication.engine.write_gate import WriteGate, prepared
from holdfast.storage_replication.interfaces import Link

MAX_QUEUE = 256 << 20
"""Bytes of memory; more ends the connection."""
_FRAME = 256
"""Of one frame that waits, beside its payload."""


class Replica:
    """Driven as engine/DESIGN.md says. `enlarge` makes the data file larger; raises OSError."""

    def __init__(
        self,
        disk: MemberDisk,
        report: Callable[[Event], None],
        enlarge: Callable[[int], None],
        slices: TimeSlices,
    ) -> None:
        self.disk = disk
        self._report, self._enlarge, self._slices = report, enlarge, slices
        self._seed = seed_of(disk.superblock.uuid)
        self._link: Link | None = None
        self._begun = False
        self._queue: deque[tuple[Frame, bytes]] = deque()
        self._queued = 0
        self._resting = False
        """The next frame zeroes, and this turn of the loop has done enough of that."""
        self.frames = 0
        """How many have arrived."""
        self._holds = 0
        self._settled = False
        self._gate = WriteGate(disk, report, self._opened, self._refuse)
        self._applied = self._acknowledged = 0
        self._flushing = 0
        """The number of the last FLUSH that was begun."""
        self._greeting: Hello | None = None
        """Of the primary that is accepted, while it waits for a WELCOME."""
        self._resumed = 0
        """The epoch whose primary has sent BEGIN, if this copy has not gone back since."""
        disk.on_failure, disk.on_cleared = self._failed, self._greet

    @property
    def followed(self) -> str:
        """Whom it is connected to; empty: nobody."""
        return self.disk.superblock.primary if self._link is not None else ""

    @property
    def consistent(self) -> bool:
        """Whether a view may be cut, as far as the copy can tell: the record must count it, too."""
        own = self.disk.superblock
        comparing = self._link is not None and not self._settled
        return not (comparing or own.resyncing or own.stale or self.disk.failed)

    @property
    def links(self) -> int:
        """Rises whenever a primary comes or goes."""
        return self._gate.generation

    def hold(self) -> None:
        """Take no frames until `release`, and so acknowledge no new write. PING is answered."""
        self._holds += 1

    def release(self) -> None:
        """End one `hold`."""
        self._holds -= 1
        self._run()
        self.acknowledge()

    def follows(self, link: Link) -> bool:
        """Whether that is the connection of its primary."""
        return link is self._link

    def frame_received(self, link: Link, frame: Frame, payload: memoryview) -> None:
        """In the order of arrival; `acknowledge` comes after each batch.

        `payload` is valid only during the call.
        """
        self.frames += 1
        if self.disk.failed:
            link.close()
        elif frame.kind is Kind.HELLO:
            self._hello(link, frame, payload)
        elif link is not self._link:
            link.close()  # of a primary that another one has replaced
        elif not self._acceptable(frame):
            self._drop()
        elif frame.kind is Kind.PING:
            # At once: a disk that is slow for a while is no reason to be taken for dead.
            self._send(Kind.PONG, frame.sequence)
        elif frame.kind is Kind.ACTIVATE:
            self._activate(frame)
        elif self._must_queue(frame):
            self._queue.append((frame, bytes(payload)))
            self._queued += _FRAME + len(payload)
            if frame.kind is Kind.HASH and frame.flags == FAST:
                self.disk.file.prefetch(frame.offset, frame.length)
            self._run()
        else:
            self._take(frame, payload)

    def _activate(self, frame: Frame) -> None:
        activity = self.disk.activity
        extents = self.disk.geometry.extents_of(frame.offset, frame.length)
        activity.touch(extents, frame.sequence)
        if any(extent not in activity.active for extent in extents):
            activity.activate(extents, lambda: activity.touch(extents, frame.sequence))

    def _must_queue(self, frame: Frame) -> bool:
        waits = bool(self._queue or self._holds) or self._gate.closed or frame.kind is Kind.ZERO
        return waits or not self._ready(frame)

    def link_down(self, link: Link) -> None:
        """It is gone; what it brought and was not applied is dropped: nobody was told otherwise."""
        if link is self._link:
            self._drop()

    def acknowledge(self) -> None:
        """Tell the primary what was applied since it was told last."""
        if self._applied > self._acknowledged and self._link is not None:
            self._acknowledged = self._applied
            self._send(Kind.APPLIED, self._applied)

    def close(self) -> None:
        """Leave the role."""
        self._drop()

    # The handshake.

    def _hello(self, link: Link, frame: Frame, payload: memoryview) -> None:
        hello = handshake.parse_hello(payload)
        reason = handshake.refusal(self.disk, frame.epoch, hello)
        if reason or hello is None:
            handshake.refuse(link, self.disk, hello, reason)
            return
        # Before its epoch is stored: from then on nothing of an earlier one is applied.
        self._drop()
        try:
            handshake.accept(self.disk, frame.epoch, hello)
            if self.disk.doubt(hello.generation):
                self._resumed = 0
        except OSError as error:
            self.disk.fail(error.errno or 5)
            link.close()
            return
        self._link, self._greeting = link, hello
        self._greet()

    def _greet(self) -> None:
        """WELCOME, once the disk is as large as the volume."""
        hello, link = self._greeting, self._link
        if hello is None or link is None or self.disk.failed:
            return
        try:
            reason = self._gate.refusal() or growth.grow(self.disk, hello.size, self._enlarge)
        except OSError as error:
            self.disk.fail(error.errno or 5)
            return
        if reason is None:
            return
        self._greeting = None
        if reason:
            self._link = None
            handshake.refuse(link, self.disk, hello, reason)
        else:
            self._welcome(hello)

    def _welcome(self, hello: Hello) -> None:
        self.disk.activity.limit = 0  # the primary's bound is ours
        self.disk.activity.unsettle()
        own = self.disk.superblock
        count = own.geometry.extents(hello.size)
        active = (extent for extent in self.disk.activity.active if extent < count)
        welcome = Welcome(
            intact=own.intact,
            resyncing=own.resyncing,
            active=handshake.pack_all(count) if own.stale else pack_active(active, count),
            sole_answer=True,
            version=handshake.VERSION,
            generation=self.disk.generation.number,
            stale=own.stale,
            resumed=self._resumed == own.epoch,
            keeping=own.keeping,
            disputed=disputed.read(self.disk.store, hello.primary),
        )
        self._send(Kind.WELCOME, 0, payload=msgspec.msgpack.encode(welcome))

    def _refuse(self, reason: str) -> None:
        """In the middle of a resync. The primary closes the link, and tries again later."""
        link, self._link = self._link, None
        self._drop()
        if link is not None:
            handshake.refuse(link, self.disk, None, reason)

    def _drop(self) -> None:
        self._gate.reset()
        self._queue.clear()
        self._queued = 0
        self._begun = self._resting = self._settled = False
        self._greeting = None
        self._applied = self._acknowledged = 0
        link, self._link = self._link, None
        if link is not None:
            link.close()

    def _acceptable(self, frame: Frame) -> bool:
        return (
            frame.epoch == self.disk.superblock.epoch
            and frame.kind in handshake.HANDLED
            and (frame.kind in (Kind.RESIZE, Kind.ADVANCE) or self._within(frame))
            and (self._begun or frame.kind in (Kind.BEGIN, Kind.PING))
            and self._queued <= MAX_QUEUE
        )

    def _within(self, frame: Frame) -> bool:
        return frame.offset + frame.length <= self.disk.superblock.size

    # Frames, in order.

    def _run(self) -> None:
        """Take frames until there are none, or one has to wait."""
        queue = self._queue
        while queue and not (self._gate.closed or self._resting or self._holds or self.disk.failed):
            frame, payload = queue[0]
            if not self._ready(frame):
                if self._gate.preparing:
                    return
                self._gate.prepare(queue)
                continue
            if frame.kind is Kind.ZERO and not self._slices.spend(frame.length, self._rested):
                self._resting = True
                return
            queue.popleft()
            self._queued -= _FRAME + len(payload)
            self._take(frame, payload)

    def _rested(self) -> None:
        self._resting = False
        self._run()
        self.acknowledge()

    def _ready(self, frame: Frame) -> bool:
        changes = frame.kind is Kind.WRITE or frame.kind is Kind.ZERO
        return not changes or prepared(self.disk, frame)

    def _take(self, frame: Frame, payload: bytes | memoryview) -> None:
        try:
            self._carry_out(frame, payload)
        except OSError as error:
            self.disk.fail(error.errno or 5)

    def _carry_out(self, frame: Frame, payload: bytes | memoryview) -> None:
        file = self.disk.file
        match frame.kind:
            case Kind.WRITE:
                file.pwrite(frame.offset, payload)
                self._touch(frame)
            case Kind.ZERO:
                file.zero(frame.offset, frame.length, bool(frame.flags & PUNCH))
                self._touch(frame)
            case Kind.FLUSH:
                if frame.flags & SOLE_ANSWER:
                    self._acknowledged = max(self._acknowledged, self._applied)
                generation, self._flushing = self._gate.generation, frame.sequence
                file.sync(lambda error: self._flushed(generation, frame.sequence, error))
            case Kind.HASH:
                self._hash(frame)
            case Kind.FETCH:
                data = b""
                with contextlib.suppress(OSError):
                    data = bytes(file.read_disk(frame.offset, frame.length))
                self._send(Kind.FETCHED, frame.sequence, offset=frame.offset, payload=data)
            case Kind.ADVANCE:
                self.disk.generation.advance(frame.offset, partial(self._advanced, self._link))
            case Kind.BEGIN:
                self._begun, self._resumed = True, frame.epoch
                if frame.flags & KEEP:
                    self.disk.change(keeping=True)
                self._gate.begin(bool(frame.flags & IN_PLACE))
            case Kind.SETTLED:
                self._gate.settled(frame.sequence)
                self._settled = True
            case Kind.CLEAN:
                self.disk.activity.clean(frame.sequence)
            case Kind.RESIZE:
                # Nothing is said while it is zeroed, or if there is no room: it is asked again.
                if growth.grow(self.disk, frame.offset, self._enlarge) == "":
                    self._send(Kind.RESIZED, frame.sequence, offset=frame.offset)

    def _hash(self, frame: Frame) -> None:
        file, offset, block = self.disk.file, frame.offset, self.disk.geometry.block
        hole = file.hole(offset, frame.length)
        if frame.flags & HOLE:
            found = b"" if hole == frame.length else b"\1"
        elif hole == frame.length and not frame.flags & VERIFY:
            # Reading would fill the cache with zeroes.
            found = digests(bytes(hole), block, self._seed)
        else:
            read = file.read_disk if frame.flags & VERIFY else file.pread
            found = read_digests(read, offset, frame.length, block, self._seed)
        self._send(
            Kind.HASHES, frame.sequence, offset=offset, length=hole, payload=found,
            flags=frame.flags,
        )  # fmt: skip

    def _advanced(self, link: Link | None) -> None:
        if link is self._link:
            self._send(Kind.ADVANCED, 0, offset=self.disk.generation.number)

    def _touch(self, frame: Frame) -> None:
        self.disk.changed(frame.offset, frame.length, frame.sequence)
        if self._applied < frame.sequence:
            self._applied = frame.sequence

    def _flushed(self, generation: int, seq: int, error: int) -> None:
        if error:
            self.disk.fail(error)
        elif generation == self._gate.generation and self._link is not None:
            self._acknowledged = max(self._acknowledged, seq)
            header = encode(Kind.FLUSHED, self.disk.superblock.epoch, seq)
            # Earlier ones that shared its sync leave with the last.
            self._link.send(header, at_once=seq == self._flushing)

    def _opened(self) -> None:
        """What the frames waited for is durable."""
        if self.disk.undo is not None:
            # The disk saves the next batch while this one is applied.
            self._gate.prepare(self._queue)
        self._run()
        self.acknowledge()

    def _send(
        self,
        kind: Kind,
        seq: int,
        *,
        offset: int = 0,
        length: int = 0,
        payload: bytes = b"",
        flags: int = 0,
    ) -> None:
        if self._link is not None:
            epoch = self.disk.superblock.epoch
            header = encode(
                kind, epoch, seq, offset=offset, length=length, payload=payload, flags=flags
            )
            # The primary compares one piece while this member works on the next.
            self._link.send(header, payload, at_once=kind is Kind.HASHES and len(payload) > 1)

    def _failed(self, error: int) -> None:
        self._report(DiskFailed(error))
        self._drop()
