"""Which of what is seen is new since the last look. Pure: times are arguments."""

from collections.abc import Iterator

from holdfast.failover_decider.standings.seen import Seen, SeenGroup, SeenVolume, same, seen
from holdfast.failover_decider.state import State
from holdfast.structs import replace

STEADY = 5.0
"""Seconds for which a group must serve before its incident is over: a program that ends again at
once after each start is one outage, not several."""
BLOCKED_AFTER = 10.0
"""Seconds for which a volume may be frozen: a promotion, or the removal of a lost copy, takes less.
"""


class Noticed:
    """What one leader has seen so far."""

    def __init__(self) -> None:
        self._seen: dict[str, Seen] = {}
        self._serves_since: dict[str, float] = {}
        self._frozen_since: dict[str, float] = {}

    def __bool__(self) -> bool:
        return bool(self._seen)

    def changes(self, state: State, now: float) -> Iterator[Seen]:
        """What is otherwise than when it was last looked at."""
        for one in seen(state, now):
            if isinstance(one, SeenGroup):
                one = self._steady(one, now)
            elif isinstance(one, SeenVolume):
                one = self._blocked(one, now)
            if not same(one, self._seen.get(one.entity)):
                self._seen[one.entity] = one
                yield one

    def forget(self, entity: str) -> None:
        """It is a change the next time, whatever it is then."""
        self._seen.pop(entity, None)

    def _blocked(self, one: SeenVolume, now: float) -> SeenVolume:
        if one.state != "frozen":
            self._frozen_since.pop(one.volume, None)
            return one
        since = self._frozen_since.setdefault(one.volume, now)
        return replace(one, blocked=now - since >= BLOCKED_AFTER)

    def _steady(self, one: SeenGroup, now: float) -> SeenGroup:
        if one.state != "active":
            self._serves_since.pop(one.group, None)
            return one
        since = self._serves_since.setdefault(one.group, now)
        return replace(one, steady=now - since >= STEADY)
