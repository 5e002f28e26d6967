"""A client that keeps writing to an application, and remembers what it was promised."""

import contextlib
import itertools
import threading
import time
from collections.abc import Iterator

from tests.apps.applications.base import Application, NoAnswer, payload


class Client:
    """Each write has a number of its own. One that fails is not repeated."""

    def __init__(self, application: Application, address: str) -> None:
        self.address = address
        """Where the next write goes."""
        self.last_error = ""
        self._application = application
        self._acknowledged: list[tuple[int, float]] = []
        """Number and time of each acknowledged write."""
        self._excused: set[int] = set()

    @contextlib.contextmanager
    def writing(self) -> Iterator["Client"]:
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

    def power_is_cut(self) -> None:
        """The application does not promise to keep the writes that it has not saved yet."""
        if unsaved := self._application.unsaved:
            self._excused.update(number for number, _ in self._acknowledged[-unsaved:])

    def longest_gap(self, since: int) -> float:
        """Seconds without an acknowledged write, since `count` was that number."""
        times = [at for _, at in self._acknowledged[since - 1 :]]
        return max(later - earlier for earlier, later in itertools.pairwise(times))

    def _write(self, ended: threading.Event) -> None:
        application, connected = self._application, self.address
        for number in itertools.count(1):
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
