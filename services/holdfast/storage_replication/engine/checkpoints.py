"""A primary's periodic records: extents expire, and the generations of all copies advance."""

from holdfast.storage_replication.engine.frames import Kind
from holdfast.storage_replication.engine.peer import FED, Peer
from holdfast.storage_replication.engine.ports import Settings
from holdfast.storage_replication.engine.stream import Stream
from holdfast.storage_replication.interfaces import Done


class Checkpoints:
    """Driven by `tick`."""

    def __init__(self, stream: Stream, settings: Settings, now: float) -> None:
        self._stream, self._settings = stream, settings
        self._expired_at = self._advanced_at = now
        self._expiring = 0
        """The flush up to which extents become inactive next."""
        self._synced = 0
        """`Stream.synced` when the own generation was last told to advance."""
        self._advancing = 0
        """Own generations that are not durable yet."""
        self._finished: Done | None = None

    def tick(self, now: float) -> None:
        """About ten times a second."""
        stream, activity = self._stream, self._stream.disk.activity
        stream.relieve()
        if activity.crowded:
            if stream.flushing <= stream.safe():
                stream.barrier()
            stream.clean()
        if now - self._expired_at >= self._settings.idle:
            self._expired_at = now
            if self._expiring:
                stream.clean(self._expiring)
            if activity.active or stream.seq > self._expiring:
                self._expiring = stream.barrier()
        if now - self._advanced_at >= self._settings.generation_every:
            self._advanced_at = now
            for peer in self._members():
                if peer.advancing is None and peer.flushed > peer.covered:
                    self._advance(peer)
            if not self._advancing and stream.synced > self._synced:
                self._advance_own()

    def finish(self, done: Done) -> None:
        """After the last flush of an orderly stop: the next primary has nothing to compare, and
        each copy has a generation that no earlier state of it had."""

        def cleaned() -> None:
            self._finished = done
            for peer in self._members():
                self._advance(peer)
            self._advance_own()

        self._stream.clean(then=cleaned)

    def advanced(self, peer: Peer, generation: int) -> None:
        """A member has stored this generation."""
        peer.generation = max(peer.generation, generation)
        if peer.advancing is not None and generation >= peer.wanted:
            peer.covered, peer.advancing = peer.advancing, None
        self._check_finished()

    def _advance(self, peer: Peer) -> None:
        peer.advancing = peer.flushed
        peer.wanted = max(peer.wanted, peer.generation) + 1
        self._stream.send(peer, Kind.ADVANCE, offset=peer.wanted)

    def _advance_own(self) -> None:
        def advanced() -> None:
            self._advancing -= 1
            self._check_finished()

        self._advancing, self._synced = self._advancing + 1, self._stream.synced
        generation = self._stream.disk.generation
        generation.advance(generation.number + self._advancing, advanced)

    def _check_finished(self) -> None:
        near = (peer for peer in self._members() if not peer.distant)
        waiting = self._advancing or any(peer.advancing is not None for peer in near)
        if not waiting and (done := self._finished) is not None:
            self._finished = None
            done(0)

    def _members(self) -> list[Peer]:
        return [peer for peer in self._stream.peers.values() if peer.phase in FED]
