"""What a primary does now and then: pings, time-outs, the pace of comparisons."""

from contextlib import suppress

from holdfast.storage_replication.engine import disputed
from holdfast.storage_replication.engine.digests import seed_of
from holdfast.storage_replication.engine.frames import Kind
from holdfast.storage_replication.engine.membership import Membership
from holdfast.storage_replication.engine.pace import Pace
from holdfast.storage_replication.engine.peer import FED, Peer, Phase
from holdfast.storage_replication.engine.ports import Differences, MemberSilent, Ports, Settings
from holdfast.storage_replication.engine.stream import Stream
from holdfast.storage_replication.engine.verify import Verify
from holdfast.timing import backoff

_BURST = 0.3
"""Seconds' worth of comparing that may pile up."""
_ADJUST_EVERY = 0.3
"""Seconds."""
PIECE, GENTLE_PIECE = 16, 4
"""Chunks compared in one step, and the same while clients are served between the steps."""
RESYNC_SHARE, VERIFY_SHARE = 0.6, 0.1
"""See `Pace`."""
VERIFY_RATE = 8 << 20
"""Bytes a second that a verify compares however busy the clients are."""
DISTANT_WITHIN = 0.5
"""Seconds for which a distant member may delay the main site."""
_STOOD_STILL = 0.5
"""Seconds between two ticks."""
FIRST_PAUSE, LONGEST_PAUSE, STALLS_COUNT_FOR = 5.0, 600.0, 3600.0


def _pause(peer: Peer, now: float) -> None:
    """Each stall has held the clients up, so a member that keeps stalling is tried more rarely."""
    earlier = peer.stalls if now - peer.retry_at < STALLS_COUNT_FOR else 0
    pause = backoff(FIRST_PAUSE, LONGEST_PAUSE, earlier, factor=4)
    peer.stalls, peer.retry_at = earlier + 1, now + pause
    peer.refusal = f"it cannot keep up, and gets a pause of {pause:g} s: check its disk and network"


class Upkeep:
    """Driven by `tick`."""

    def __init__(
        self, stream: Stream, members: Membership, ports: Ports, settings: Settings
    ) -> None:
        self._stream, self._members, self._ports = stream, members, ports
        self._settings = settings
        self._resyncs = Pace(settings.min_rate, settings.max_rate, RESYNC_SHARE)
        self._verifies = Pace(min(VERIFY_RATE, settings.max_rate), settings.max_rate, VERIFY_SHARE)
        self.speed, self.verify_speed = self._resyncs.most, self._verifies.least
        """Bytes a second."""
        self.comparing = False
        """A resync or a verify is under way."""
        self._busy = self._busy_until = 0.0
        """Seconds in which a client has waited since the last adjustment, and their end."""
        self._started = self._ticked = self._adjusted = ports.now()
        self._gentle = self._flooded = False

    def latency(self, began: float, ended: float) -> None:
        """A client's request took from then to then."""
        if self.comparing:
            self._busy += ended - max(began - self._waited(began), self._busy_until)
            self._busy_until = ended

    def _waited(self, began: float) -> float:
        """What came right after a comparison waited for it, unread, perhaps from its beginning."""
        since, until = self._members.compared
        if began > 2 * until - since:
            return 0.0
        self._members.compared = 0.0, 0.0
        return until - since

    def tick(self) -> None:
        """About ten times a second."""
        now = self._ports.now()
        passed, self._ticked = now - self._ticked, now
        if passed >= _STOOD_STILL:
            self._excuse(passed, now)
        self._flooded |= self._members.counted.flooded
        for peer in list(self._members.peers.values()):
            self._check_peer(peer, now)
            self._listen(peer, now)
        self._stream.misses = 0
        if now - self._adjusted >= _ADJUST_EVERY:
            self._adjust(now)
        for peer in list(self._members.peers.values()):
            self._feed(peer, passed, now)
        self.comparing = any(peer.resync or peer.verify for peer in self._members.peers.values())

    def verify(self, member: str) -> bool:
        """Begin to compare a member in the background; False: it does not have everything yet, or
        is being compared."""
        peer = self._members.peers[member]
        if peer.phase is not Phase.STREAMING or peer.verify is not None:
            return False
        disk = self._stream.disk
        peer.verify = Verify(disk.geometry, disk.superblock.size, seed_of(disk.superblock.uuid))
        return True

    def _check_peer(self, peer: Peer, now: float) -> None:
        settings = self._settings
        if peer.link is not None:
            timeout = max(settings.member_timeout, settings.stall if peer.distant else 0.0)
            if peer.distant and self._delays_others(peer, now):
                self._members.lose(peer, "the main site would have to wait for it")
            elif now - peer.heard_at >= timeout:
                self._members.lose(peer, f"silent for {now - peer.heard_at:.1f} s")
            elif limit := self._stalled(peer, now):
                _pause(peer, now)
                self._members.lose(peer, f"alive, but made no progress for {limit:g} s")
            elif now - peer.pinged_at >= settings.ping_interval:
                peer.pinged_at = now
                self._stream.send(peer, Kind.PING)
        if peer.asked is not None:
            if now >= peer.ask_at:
                self._members.ask(peer, peer.asked)
        elif peer.counts and peer.lag is None and peer.phase is Phase.AWAY:
            # Only after a start: whoever is lost later is asked about at once.
            if now - self._started >= settings.member_timeout:
                self._members.ask(peer, False)
        elif peer.counts and peer.lag is not None and self._members.over(peer):
            if peer.phase in FED:
                self._members.lose(peer, "behind its bound")
            else:
                self._members.ask(peer, False)

    def _delays_others(self, peer: Peer, now: float) -> bool:
        """Whether a full activity log, or a neighbour's return, has waited long for its flush."""
        neighbours = (one for one in self._members.peers.values() if not one.distant)
        returning = peer.counts and any(
            one.phase is Phase.RESYNCING and one.flushed >= one.settling > peer.flushed
            for one in neighbours
        )
        lags = peer.phase in FED and peer.flushed < self._stream.synced
        if not (returning or (lags and self._stream.disk.activity.pressed)):
            peer.awaited_since = None
        elif peer.awaited_since is None:
            peer.awaited_since = now
        return peer.awaited_since is not None and now - peer.awaited_since >= DISTANT_WITHIN

    def _excuse(self, passed: float, now: float) -> None:
        """We stood still ourselves: what the members said meanwhile is not heard yet."""
        for peer in self._members.peers.values():
            peer.heard_at = min(now, peer.heard_at + passed)
            peer.progress_at = min(now, peer.progress_at + passed)

    def _listen(self, peer: Peer, now: float) -> None:
        """Tell of a silence early, while it may still be a stall."""
        silence = now - peer.heard_at
        silent = peer.phase in FED and not peer.distant and silence >= self._settings.suspect_after
        if silent and not peer.silent:
            self._ports.report(MemberSilent(peer.name, silence))
        peer.silent = silent

    def _stalled(self, peer: Peer, now: float) -> float:
        """The seconds for which something is to be done there and nothing was, if that is as long
        as it may be; else 0.0."""
        stream, resync = self._stream, peer.resync
        if peer.phase is Phase.STREAMING or peer.settling:
            behind = peer.applied < stream.written or peer.flushed < stream.flushing
        else:
            behind = resync is not None and resync.waiting
        # Clients who wait for one that nobody needs do not wait for longer than for a silent one.
        full = peer.backlog is not None and peer.backlog.full
        settings = self._settings
        limit = min(settings.member_timeout, settings.stall) if full else settings.stall
        if peer.phase is Phase.STREAMING and peer.lag is None:
            limit = max(limit, settings.member_timeout)  # the operator's choice to wait longer
        done = (peer.applied, peer.flushed, 0 if resync is None else resync.progress.done)
        if not (behind or full) or done != peer.progress:
            peer.progress, peer.progress_at = done, now
        return limit if now - peer.progress_at >= limit else 0.0

    def _adjust(self, now: float) -> None:
        passed, self._adjusted = now - self._adjusted, now
        busy, self._busy = self._busy / passed, 0.0
        peers = self._members.peers.values()
        resyncs = [peer.resync for peer in peers if peer.resync is not None]
        done = max((resync.fresh for resync in resyncs), default=0) / passed
        self.speed = self._resyncs.adjust(self.speed, done, busy)
        self.verify_speed = self._verifies.adjust(self.verify_speed, self.verify_speed, busy)
        # Behind a flood of writes small steps would take for ever.
        self._gentle, self._flooded = bool(busy) and not self._flooded, False
        for resync in resyncs:
            resync.fresh = 0
            resync.tick(now)

    def _feed(self, peer: Peer, passed: float, now: float) -> None:
        for work, speed in ((peer.resync, self.speed), (peer.verify, self.verify_speed)):
            if work is not None:
                work.progress.tick(now)
                work.budget = min(speed * _BURST, work.budget + speed * passed)
        if peer.resync is not None:
            gentle = self._gentle and peer.phase is Phase.RESYNCING
            peer.resync.piece = (
                GENTLE_PIECE if gentle else PIECE
            ) * self._stream.disk.geometry.chunk
        self._members.pump(peer)
        if peer.verify is not None and peer.verify.done:
            found, peer.verify = peer.verify, None
            peer.differs, peer.disputed = bool(found.disputed), frozenset()
            with suppress(OSError):  # without the file, the member keeps what is overwritten
                disputed.save(self._stream.disk.store, peer.name, found.disputed)
            event = Differences(peer.name, found.ranges, found.unreadable, found.complete)
            self._ports.report(event)
