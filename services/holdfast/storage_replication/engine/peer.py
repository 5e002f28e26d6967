"""What a primary knows of another member: phase, lag if async, backlog if resyncing.

No write waits for a resyncing member's answer, but a full backlog makes clients wait. Otherwise a
link that is slower than the clients would fall ever further behind and be closed, and the resync
would begin anew. Comparisons queue behind the backlog, so it holds about what the member gets done
in BACKLOG_SECONDS.
"""

import errno
from collections import deque
from dataclasses import dataclass, field
from enum import Enum

from holdfast.storage_replication.disk.bitmap import Bitmap
from holdfast.storage_replication.engine.flush_times import FlushTimes
from holdfast.storage_replication.engine.resync import Resync
from holdfast.storage_replication.engine.verify import Verify
from holdfast.storage_replication.interfaces import Link, ReadDone

MAX_LAG_ENTRIES = 65536
"""Writes told apart; of more, two neighbours count as one, lacking until both are there."""
MAX_CACHED = 256 << 20
"""Bytes in an async member's page cache beyond which they count against its bound."""
BACKLOG_SECONDS = 0.25
"""Seconds."""
_MIN_WRITE_COST = 4096
"""Bytes that a write counts for, also without data: that bounds their number."""
_MIN_BACKLOG = 1 << 20
_FIRST_BACKLOG = 4 << 20
_HEADROOM = 1.5


class Lag:
    """Writes that the primary has and the member has not said to have applied."""

    def __init__(self, max_bytes: int, max_seconds: float) -> None:
        self.max_bytes, self.max_seconds = max_bytes, max_seconds
        self.bytes = 0
        self._open: deque[tuple[int, int, float]] = deque()
        self._flushes: deque[tuple[int, int]] = deque()
        self._applied_flushes: deque[tuple[int, int]] = deque()
        self._cached = 0
        """Bytes that the member has applied, was told to flush, and has not flushed."""

    def flushing(self, seq: int, size: int) -> None:
        """The member is told to flush `size` more bytes."""
        if size:
            self._flushes.append((seq, size))

    def flushed(self, seq: int) -> None:
        """Everything up to `seq` is durable there."""
        self.applied(seq)
        while self._applied_flushes and self._applied_flushes[0][0] <= seq:
            self._cached -= self._applied_flushes.popleft()[1]

    def wrote(self, seq: int, size: int, now: float) -> None:
        """A write that the member does not have yet."""
        self._open.append((seq, size, now))
        self.bytes += size
        if len(self._open) > MAX_LAG_ENTRIES:
            self._join()

    def applied(self, seq: int) -> None:
        """The member has everything up to `seq`."""
        while self._open and self._open[0][0] <= seq:
            self.bytes -= self._open.popleft()[1]
        while self._flushes and self._flushes[0][0] <= seq:
            self._cached += self._flushes[0][1]
            self._applied_flushes.append(self._flushes.popleft())

    def _join(self) -> None:
        """Two of them have the number of the later and the age of the older: never less lag."""
        old, self._open = self._open, deque()
        while len(old) > 1:
            (_, first, since), (seq, second, _) = old.popleft(), old.popleft()
            self._open.append((seq, first + second, since))
        self._open += old

    def clear(self) -> None:
        """The member is not counted on any more."""
        for queue in (self._open, self._flushes, self._applied_flushes):
            queue.clear()
        self.bytes = self._cached = 0

    def seconds(self, now: float) -> float:
        """Age of the oldest write that the member does not have; 0.0: it has all."""
        return now - self._open[0][2] if self._open else 0.0

    def exceeded(self, now: float) -> bool:
        """Whether one more write would be more than may be lost, or than the member may cache."""
        behind = self.bytes + max(0, self._cached - MAX_CACHED)
        return behind >= self.max_bytes or self.seconds(now) >= self.max_seconds


class Backlog:
    """At most `window` bytes and one write, as of members that are waited for."""

    def __init__(self, window: int) -> None:
        self._window = window
        self._limit = min(window, _FIRST_BACKLOG)
        self._open: deque[tuple[int, int]] = deque()
        self.bytes = 0
        self._since: float | None = None
        self._done = 0
        self._was_full = False

    def sent(self, seq: int, size: int) -> None:
        """One more."""
        size = max(size, _MIN_WRITE_COST)
        self._open.append((seq, size))
        self.bytes += size

    def applied(self, seq: int, now: float) -> None:
        """The member has everything up to `seq`."""
        while self._open and self._open[0][0] <= seq:
            size = self._open.popleft()[1]
            self.bytes -= size
            self._done += size
        if self._since is None or not self._was_full:
            self._since, self._done = now, 0
        elif now > self._since and (now - self._since >= BACKLOG_SECONDS or not self._open):
            most = int(_HEADROOM * self._done * BACKLOG_SECONDS / (now - self._since))
            self._limit = min(self._window, max(_MIN_BACKLOG, most))
            self._since, self._done, self._was_full = now, 0, False

    @property
    def full(self) -> bool:
        """Whether nothing is to be added now."""
        if self.bytes <= self._limit:
            return False
        self._was_full = True
        return True


class Phase(Enum):
    """Where the member stands; what it does not get goes into its dirty map."""

    AWAY = "away"
    GREETING = "greeting"
    WAITING = "waiting"  # connected; the record must change before it may be resynced
    RECONCILING = "reconciling"  # counted on; compared in place, nothing is acknowledged meanwhile
    RESYNCING = "resyncing"  # not counted on; behind its undo log
    STREAMING = "streaming"  # has everything


FED = frozenset({Phase.RECONCILING, Phase.RESYNCING, Phase.STREAMING})
"""Gets the writes."""


@dataclass(slots=True)
class Peer:
    """`counts`: the record counts on it, or may do so because we asked for it."""

    name: str
    dirty: Bitmap
    counts: bool
    lag: Lag | None = None
    """Of an async member."""
    distant: bool = False
    """An async member at another site. Rather than delay anything, it is left behind."""
    awaited_since: float | None = None
    """Of a distant member: since when something else waits for its flush."""
    link: Link | None = None
    phase: Phase = Phase.AWAY
    applied: int = 0
    flushed: int = 0
    flush_times: FlushTimes = field(default_factory=FlushTimes)
    heard_at: float = 0.0
    silent: bool = False
    """For longer than it should be; not yet lost."""
    pinged_at: float = 0.0
    progress: tuple[int, int, int] = (0, 0, 0)
    """Applied, flushed, compared: when it was looked at last."""
    progress_at: float = 0.0
    stalls: int = 0
    """How often it was lost for making no progress, without a long time in between."""
    retry_at: float = 0.0
    """The end of the pause after the last of those."""
    seen: bool = False
    """It was fed by this primary before, so it lacks something if it has lost its memory."""
    settling: int = 0
    """The flush after which the record may count on it; 0: none."""
    asked: bool | None = None
    """What the record was asked to say, unanswered."""
    ticket: int = 0
    ask_at: float = 0.0
    leaving: bool = False
    instance: str = ""
    """Which copy `dirty` is about; empty: not known."""
    size: int = 0
    """Of its volume, as far as it said: so large that what was new there is zero."""
    greeted: int = 0
    """The size that it was told in HELLO."""
    generation: int = 0
    """The highest that the member is known to have stored."""
    covered: int = 0
    """Each state of the member at that generation has the writes up to here, or its dirty map says
    that it may not."""
    wanted: int = 0
    """The generation that the member was told to store last."""
    advancing: int | None = None
    """What `covered` will be once it has; None: nothing is under way."""
    fetches: deque[tuple[int, int, ReadDone]] = field(default_factory=deque)
    """Unanswered: offset, length, and whom to tell."""
    resync: Resync | None = None
    backlog: Backlog | None = None
    """Of one in a resync that is not waited for."""
    verify: Verify | None = None
    differs: bool = False
    """A verify has found differences between this member and the primary."""
    disputed: frozenset[bytes] = frozenset()
    """Their fingerprints at the last WELCOME; empty: not known."""
    hindered: bool = False
    """A part of it cannot be compared, because the primary cannot read its own."""
    refusal: str = field(default="")
    """Why it did not take part when it was last asked."""
    reported_refusal: str = ""
    """The refusal of its own that people were told of; empty: it has taken part since."""

    def wants_link(self, now: float) -> bool:
        """Whether to connect. A member that counts gets no pause, since writes may wait for it."""
        return self.link is None and (self.counts or now >= self.retry_at)

    def abandon_fetches(self) -> None:
        """The link is gone."""
        while self.fetches:
            self.fetches.popleft()[2](errno.ENOTCONN, b"")

    @property
    def must_keep(self) -> bool:
        """Whether a resync could overwrite differences that it cannot tell from missed writes."""
        return self.differs and not self.disputed

    @property
    def caught_up(self) -> bool:
        """Its `applied` speaks for everything that was acknowledged before."""
        if self.phase is Phase.RESYNCING:
            return bool(self.settling)
        return self.phase is Phase.STREAMING
