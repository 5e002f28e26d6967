"""Keeps notifications in order, within a channel and across a takeover. Times are arguments.

The events of one group, node or volume form a queue: the first is finished before the second is
tried. Each recipient of a channel has such queues of its own. A queue that is stuck delays no
other.

After a takeover, what the previous notifier left unfinished goes first. The server redelivers an
event only when its time to be acknowledged is over. Until then later events would overtake it, and
people would read that a service runs, and then that it failed.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field

ONLY = ""
"""The recipient of a channel that has no list of them."""


@dataclass(eq=False, slots=True)
class Entry[T]:
    """One thing that waits."""

    item: T
    queue: str
    until: float
    """When it is given up, whatever its attempts."""
    owed: dict[str, int] = field(default_factory=lambda: {ONLY: 0})
    """The recipients that wait for it, each with the attempts that were made for it."""
    attempts: int = 0
    dropped: list[str] = field(default_factory=list)
    """Why it was given up for some recipients."""


class ChannelQueues[T]:
    """At most `limit` entries, in the order of their arrival."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._entries: dict[Entry[T], None] = {}
        self._paused: dict[tuple[str, str | None], float] = {}
        """Until when a recipient's queue is not tried; with None, all of its queues."""
        self._all_paused = 0.0
        self._trying: Entry[T] | None = None

    def __len__(self) -> int:
        return len(self._entries)

    def add(self, entry: Entry[T]) -> Entry[T] | None:
        """Take it in; returns the oldest, which is given up for it, if there is no room."""
        oldest = None
        if len(self._entries) >= self._limit:
            oldest = next(one for one in self._entries if one is not self._trying)
            for recipient in oldest.owed:
                self._paused.pop((recipient, oldest.queue), None)
            del self._entries[oldest]
        self._entries[entry] = None
        return oldest

    def next(self, now: float) -> Entry[T] | None:
        """The entry to try now, which is in progress until the next call.

        The oldest of those that never failed comes first, then the one whose pause ended first.
        Slow attempts at a few stuck queues would otherwise take all the time.
        """
        due = [head for head in self._heads() if max(head[0][0], self._all_paused) <= now]
        self._trying = min(due, key=lambda head: head[0])[1] if due else None
        return self._trying

    def due(self, entry: Entry[T], now: float) -> list[str]:
        """The recipients for which the entry may be tried now, in the order of `next`."""
        heads = sorted(self._heads(), key=lambda head: head[0])
        return [recipient for at, one, recipient in heads if one is entry and at[0] <= now]

    def next_at(self) -> float | None:
        """When there will be one; None while nothing waits."""
        pauses = [at[0] for at, _, _ in self._heads()]
        return max(self._all_paused, min(pauses)) if pauses else None

    def done(self, entry: Entry[T], recipient: str) -> None:
        """It is delivered to the recipient, or given up for it: that queue goes on."""
        del entry.owed[recipient]
        self._paused.pop((recipient, entry.queue), None)
        self._paused.pop((recipient, None), None)
        if not entry.owed:
            del self._entries[entry]

    def pause(self, until: float, recipient: str | None = None, queue: str | None = None) -> None:
        """Try nothing before then: of one queue, of one recipient, or without either, at all."""
        if recipient is None:
            self._all_paused = until
        else:
            self._paused[recipient, queue] = until

    def _heads(self) -> Iterator[tuple[tuple[float, float], Entry[T], str]]:
        """The first entry of each queue, after the ends of all its pauses and of the queue's."""
        seen: set[tuple[str, str]] = set()
        for entry in self._entries:
            for recipient in entry.owed:
                if (key := (recipient, entry.queue)) not in seen:
                    seen.add(key)
                    own = self._paused.get(key, 0.0)
                    yield (
                        (max(own, self._paused.get((recipient, None), 0.0)), own),
                        entry,
                        recipient,
                    )


class TakeoverGate[T]:
    """Holds back everything until all that is owed has come, or until `until`."""

    def __init__(self, *, owed: int, until: float) -> None:
        """`owed`: events that were given to somebody else, and that nobody acknowledged."""
        self._owed, self._until = owed, until
        self._held: dict[int, T] = {}

    @property
    def held(self) -> list[T]:
        """What waits here, in order; what is given again comes in any."""
        return [self._held[number] for number in sorted(self._held)]

    def take(self, number: int, item: T, *, again: bool) -> list[T]:
        """An event has come, or come `again`; returns what may go on."""
        if self._owed <= 0:
            return [item]
        self._owed -= again and number not in self._held
        self._held[number] = item
        return self._open() if self._owed == 0 else []

    def poll(self, now: float) -> list[T]:
        """What may go on because nothing more is waited for."""
        return self._open() if self._owed > 0 and now >= self._until else []

    def _open(self) -> list[T]:
        held, self._owed, self._held = self.held, 0, {}
        return held
