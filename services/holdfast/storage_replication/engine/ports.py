"""The engine's interface to its process: settings, events, callbacks and time slices."""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol

import msgspec

SLICE_BYTES = 4 << 20
"""Bytes zeroed in a turn: where the storage has no help for it, they are written."""
MIN_RATE, MAX_RATE = 64 << 20, 4 << 30
"""Bytes a second of a resync, by default."""


class TimeSlices:
    """`soon` calls something in a later turn; `most`: bytes in one, and of one piece."""

    def __init__(
        self, soon: Callable[[Callable[[], None]], object], most: int = SLICE_BYTES
    ) -> None:
        self.most = most
        self.soon = soon
        self._left = most
        self._waiting: deque[Callable[[], None]] = deque()
        self._due = self._serving = False

    def spend(self, size: int, again: Callable[[], None]) -> bool:
        """Whether so many bytes may be worked on now; if not, `again` is called when it is worth
        another try. Who waits is served in order."""
        if not self._due:
            self._due = True
            self.soon(self._next_slice)
        if self._left <= 0 or (self._waiting and not self._serving):
            self._waiting.append(again)
            return False
        self._left -= size
        return True

    def _next_slice(self) -> None:
        self._due, self._left = False, self.most
        self._serving = True
        try:
            for _ in range(len(self._waiting)):
                if self._left <= 0:
                    break
                self._waiting.popleft()()
        finally:
            self._serving = False
        if self._waiting and not self._due:
            self._due = True
            self.soon(self._next_slice)


class Settings(msgspec.Struct, frozen=True, kw_only=True):
    """Bounds. Times in seconds, sizes in bytes."""

    member_timeout: float = 3.0
    """A member that says nothing for so long is lost."""
    ping_interval: float = 0.5
    suspect_after: float = 1.5
    """One that says nothing for so long is told of; writes wait for it."""
    stall: float = 10.0
    """One that answers, but gets nothing done for so long, is lost."""
    ask_again: float = 1.0
    """After the service refused."""
    window: int = 64 << 20
    """Written and not yet acknowledged; more is held."""
    unflushed: int = 64 << 20
    """Written and not yet durable, at most; less where a disk is slow."""
    held: int = 256 << 20
    """Of writes that wait; more is answered with ENOBUFS."""
    hot_extents: int = 1 << 17
    """Active at a time: the most that a crash makes members compare."""
    neighbours: int = 16
    """Extents that become active together while many writes miss the activity log."""
    idle: float = 60.0
    """An extent becomes inactive after one to two such periods without a write."""
    in_place: int = 1 << 30
    """The most that is compared while clients wait. A member with more is taken out first."""
    generation_every: float = 5.0
    min_rate: int = MIN_RATE
    max_rate: int = MAX_RATE
    """Bytes a second that a resync compares: however busy the clients are, and at most."""
    resync_window: int = 256
    """Chunks compared at a time."""
    checkpoint: int = 1024
    """Chunks after which a resync makes durable what it did."""
    max_lag_bytes: int = 256 << 20
    max_lag_seconds: float = 30.0
    hold_when_behind: bool = False
    """An async member over its bound: hold writes; else record it as behind and go on."""


class Event(msgspec.Struct, frozen=True, tag_field="event"):
    """Something happened that people want to know."""


class MemberLost(Event, frozen=True):
    member: str
    reason: str


class MemberSilent(Event, frozen=True):
    """It may yet answer: it is not lost."""

    member: str
    seconds: float


class Frozen(Event, frozen=True):
    """Writes wait for these members, or until the service has taken them out."""

    members: list[str]


class Thawed(Event, frozen=True):
    pass


class ResyncStarted(Event, frozen=True):
    member: str
    bytes: int
    """At most so many differ."""
    in_place: bool


class ResyncDone(Event, frozen=True):
    member: str
    bytes: int
    """Sent."""


class MemberJoined(Event, frozen=True):
    """In the in-sync set, or following."""

    member: str


class MemberRefused(Event, frozen=True):
    member: str
    reason: str


class Deposed(Event, frozen=True):
    """Somebody else is primary, at this epoch: nothing is acknowledged any more."""

    epoch: int


class DiskFailed(Event, frozen=True):
    """The local disk: nothing is answered any more but EIO."""

    error: int


class FallbackLost(Event, frozen=True):
    """The undo log is full or broken: no consistent copy here until the resync is done."""


class FellBack(Event, frozen=True):
    """This copy is what it was before its resync began, durably."""

    incident: str = ""
    cause: str = ""
    """The request for it."""


class Differences(Event, frozen=True):
    """Verify found them: (offset, length), the first MAX_RANGES."""

    member: str
    ranges: list[tuple[int, int]]
    unreadable: list[tuple[int, int]] = []
    """What the primary cannot read on its own disk, and so did not compare; as many."""
    complete: bool = True
    """False: there is more of either than that."""


class VerifyCut(Event, frozen=True):
    """A verify ended before all was compared: nothing is known of the rest."""

    member: str
    reason: str


class Repaired(Event, frozen=True):
    """What verify found was overwritten, or not."""

    member: str
    ranges: int
    problem: str = ""
    """Why not; empty: it was."""
    source: str = ""
    """The copy whose content was taken; empty: the majority's."""
    changed: list[str] = []
    """The copies that were written to."""
    saved: str = ""
    """The file in the primary's state folder that lists what the copies held."""
    undo: bool = False
    """This was the undo of that repair."""
    skipped: int = 0
    """Blocks that were left alone, because they had changed since they were saved."""
    unfinished: bool = False
    """The primary keeps a repair that was interrupted, and must be undone."""


class RangeRecovered(Event, frozen=True):
    """The primary could not read a range of its own disk, and took it from this member."""

    member: str
    offset: int
    length: int


class Ask(Protocol):
    def __call__(self, member: str, counts: bool, ticket: int) -> None:
        """Change the record: count on the member (in sync; following) or not.

        Answered with `agreed` or `refused` and the same ticket, perhaps never. Tickets rise; the
        service carries them out in that order, and never an earlier one after it has answered a
        later one: only the answer to the latest is heeded.
        """


@dataclass(frozen=True)
class Ports:
    """What a primary is given."""

    now: Callable[[], float]
    """Monotonic seconds (holdfast.clock.monotonic)."""
    ask: Ask
    report: Callable[[Event], None]
    slices: TimeSlices
