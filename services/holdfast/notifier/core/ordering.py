"""Keeps notifications in order, within a channel and across a takeover. Times are arguments.

The events of one group, node or volume form a queue: the first is finished before the second is
tried. A queue that is stuck delays no other.

After a takeover, what the previous notifier left unfinished goes first. The server redelivers an
event only when its time to be acknowledged is over. Until then later events would overtake it, and
people would read that a service runs, and then that it failed.
"""

from dataclasses import dataclass
from typing import Generic, TypeVar

T = TypeVar("T")


@dataclass(eq=False, slots=True)
class Entry(Generic[T]):
    """One thing that waits."""

    item: T
    queue: str
    until: float
    """When it is given up, whatever its attempts."""
    attempts: int = 0


class ChannelQueues(Generic[T]):
    """At most `limit` entries, in the order of their arrival."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._entries: dict[Entry[T], None] = {}
        self._paused: dict[str, float] = {}
        """Until when a queue is not tried."""
        self._all_paused = 0.0
        self._trying: Entry[T] | None = None

    def __len__(self) -> int:
        return len(self._entries)

    def add(self, entry: Entry[T]) -> Entry[T] | None:
        """Take it in; returns the oldest, which is given up for it, if there is no room."""
        oldest = None
        if len(self._entries) >= self._limit:
            oldest = next(one for one in self._entries if one is not self._trying)
            del self._entries[oldest]
        self._entries[entry] = None
        return oldest

    def next(self, now: float) -> Entry[T] | None:
        """The oldest entry that may be tried now. It is in progress until `done` or `later`."""
        if now < self._all_paused:
            return None
        for entry in self._heads():
            if self._paused.get(entry.queue, 0.0) <= now:
                self._trying = entry
                return entry
        return None

    def next_at(self) -> float | None:
        """When there will be one; None while nothing waits."""
        queues = [self._paused.get(entry.queue, 0.0) for entry in self._heads()]
        return max(self._all_paused, min(queues)) if queues else None

    def done(self, entry: Entry[T]) -> None:
        """It is delivered or given up: its queue goes on."""
        self._trying = None
        self._entries.pop(entry, None)
        self._paused.pop(entry.queue, None)

    def later(self, entry: Entry[T], at: float, *, all_queues: bool) -> None:
        """It is tried again then; `all_queues`: so is everything else."""
        self._trying = None
        if all_queues:
            self._all_paused = at
        else:
            self._paused[entry.queue] = at

    def _heads(self) -> list[Entry[T]]:
        firsts: dict[str, Entry[T]] = {}
        for entry in self._entries:
            firsts.setdefault(entry.queue, entry)
        return list(firsts.values())


class TakeoverGate(Generic[T]):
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
