"""Predicts the write after which the clients will flush, so that the flush can begin with it."""


class FlushPattern:
    """A database writes its log and flushes, again and again, with as many writes each time.

    A wrong prediction costs one flush that nobody needed, and ends the predictions until two gaps
    between flushes are equal again.
    """

    __slots__ = ("_expected", "_gap", "_writes")

    def __init__(self) -> None:
        self._writes = self._gap = self._expected = 0

    def wrote(self) -> bool:
        """Count a write; whether a flush is expected next."""
        self._writes += 1
        return self._writes == self._expected

    def flushed(self) -> None:
        """A client has asked for a flush."""
        if writes := self._writes:
            self._expected = writes if writes == self._gap else 0
            self._gap, self._writes = writes, 0
