"""Limits the events about blocks that a primary could not read: a failing disk has thousands."""

from holdfast.storage_replication.engine.ports import RangeRecovered

REPORT_EVERY = 3600.0
"""Seconds."""


class Recoveries:
    """Of one volume. The first is reported at once, later ones together."""

    def __init__(self) -> None:
        self._last: RangeRecovered | None = None
        self._count = 0
        self._not_before = float("-inf")

    def add(self, recovered: RangeRecovered) -> None:
        """A range was taken from a member."""
        self._last, self._count = recovered, self._count + 1

    def due(self, now: float) -> tuple[RangeRecovered, int] | None:
        """The last range and the number of those not reported yet, if it is time for an event."""
        if self._last is None or now < self._not_before:
            return None
        report = self._last, self._count
        self._last, self._count, self._not_before = None, 0, now + REPORT_EVERY
        return report
