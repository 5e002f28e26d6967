"""By how much error counters grew in the last day: an old count is no fault, a rising one is."""

from collections.abc import Hashable
from dataclasses import dataclass, field

DAY = 86_400.0
_HOUR = 3600.0


@dataclass(slots=True)
class _Counter:
    value: int
    increases: dict[int, int] = field(default_factory=dict)
    """By the hour in which they were seen."""


class Growth:
    """The history of some counters, exact to the hour."""

    def __init__(self) -> None:
        self._counters: dict[Hashable, _Counter] = {}

    def of(self, key: Hashable, value: int, now: float, *, new: bool = False) -> int:
        """Note the value, and return its growth. A counter that falls begins again.

        The first value of a counter is growth only if the counter is `new`, younger than a day.
        """
        counter = self._counters.setdefault(key, _Counter(0 if new else value))
        hour = int(now // _HOUR)
        recent = {at: by for at, by in counter.increases.items() if (hour - at) * _HOUR <= DAY}
        if value < counter.value:
            recent = {}
        elif value > counter.value:
            recent[hour] = recent.get(hour, 0) + value - counter.value
        counter.value, counter.increases = value, recent
        return sum(recent.values())
