"""How long the flushes of one copy take."""


class FlushTimes:
    """Times one flush at a time, so the cost does not grow with the number of flushes."""

    __slots__ = ("_began", "_seq", "count", "seconds")

    def __init__(self) -> None:
        self.count, self.seconds = 0, 0.0
        """The flushes that were timed, and their sum."""
        self._seq, self._began = 0, 0.0

    def began(self, seq: int, now: float) -> None:
        """The flush with this sequence number was handed to the copy."""
        if not self._seq:
            self._seq, self._began = seq, now

    def ended(self, seq: int, now: float) -> None:
        """Everything up to `seq` is durable there."""
        if 0 < self._seq <= seq:
            self._seq = 0
            self.count += 1
            self.seconds += now - self._began

    def abandon(self) -> None:
        """The flush that is being timed will not be answered."""
        self._seq = 0
