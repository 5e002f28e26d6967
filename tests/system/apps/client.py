"""A client that keeps writing to an application, and remembers what it was promised."""

import contextlib
import itertools
import threading
import time
from collections.abc import Iterator

from tests.system.apps.applications.base import Application, NoAnswer, payload


class Client:
    """Each write has a number of its own, from `first` on. One that fails is not repeated."""

    def __init__(self, application: Application, address: str, first: int = 1) -> None:
        self.address = address
        """Where the next write goes."""
        self.last_error = ""
        self._application = application
        self._acknowledged: list[tuple[int, float]] = []
        """Number and time of each acknowledged write."""
        self._excused: set[int] = set()
        self._numbers = itertools.count(first)

    @contextlib.contextmanager
    def writing(self) -> Iterator[Client]:
        ended = threading.Event()
        thread = threading.Thread(target=self._write, args=(ended,), daemon=True)
        thread.start()
        try:
            yield self
        finally:
            ended.set()
            thread.join()

    def count(self) -> int:
        """How many writes are acknowledged."""
        return len(self._acknowledged)

    def promised(self) -> set[int]:
        return {number for number, _ in self._acknowledged[:]} - self._excused

    def power_was_cut(self, since: int) -> None:
        """Of the writes before the longest gap, excuse those that may not have been saved yet."""
        before = self._acknowledged[: self._gap(since)[1]]
        self._excused.update(n for n, _ in before[len(before) - self._application.unsaved :])

    def excuse(self, numbers: set[int]) -> None:
        """These writes may be lost."""
        self._excused |= numbers

    def excuse_since(self, wall_time: float) -> None:
        """The writes that were acknowledged between then and now may be lost."""
        since = time.monotonic() - (time.time() - wall_time)
        self._excused.update(number for number, at in self._acknowledged[:] if at > since)

    def longest_gap(self, since: int) -> float:
        """Seconds without an acknowledged write, since `count` was that number."""
        return self._gap(since)[0]

    def _gap(self, since: int) -> tuple[float, int]:
        """The length of the longest gap, and the `count` during it."""
        times = [at for _, at in self._acknowledged[:]]
        return max((times[n] - times[n - 1], n) for n in range(since, len(times)))

    def _write(self, ended: threading.Event) -> None:
        application, connected = self._application, self.address
        for number in self._numbers:
            if connected != self.address:
                application.disconnect()
                connected = self.address
            try:
                application.write(connected, number)
                self._acknowledged.append((number, time.monotonic()))
            except (NoAnswer, OSError) as error:
                self.last_error = f"{time.strftime('%T')} {connected}: {error}"
                application.disconnect()
            if ended.wait(application.pause):
                application.disconnect()
                return


def lost(promised: set[int], found: dict[int, str]) -> list[int]:
    """The promised writes that are missing, or have another content."""
    return sorted(number for number in promised if found.get(number) != payload(number))
