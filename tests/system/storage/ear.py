"""What writers on the machines tell: every number that is on the disk, as they say."""

import contextlib
import socket
import threading
import time
from collections.abc import Iterator
from typing import NamedTuple

from tests.support.lab import inside

PORT = 7001
POLL = 0.05


class Told(NamedTuple):
    """One line. `began`: with how many numbers that were there; `wrote`: the number."""

    at: float
    host: str
    what: str
    number: int


class Ear:
    """All that was told so far, by every writer, in order of arrival."""

    def __init__(self) -> None:
        self.told: list[Told] = []

    def first(self, host: str, what: str, *, after: int = 0, within: float) -> Told:
        """The first of these from the line `after` on; waits for it."""
        deadline = time.monotonic() + within
        while True:
            for one in self.told[after:]:
                if (one.host, one.what) == (host, what):
                    return one
            assert time.monotonic() < deadline, f"no {host} {what} within {within:.0f} s"
            time.sleep(POLL)

    def last(self, host: str) -> int:
        """The highest number that it wrote."""
        return max((one.number for one in self.told if one[1:3] == (host, "wrote")), default=0)

    def hear(self, link: socket.socket) -> None:
        """One writer, until it is gone."""
        with contextlib.suppress(OSError), link, link.makefile("r") as lines:
            for line in lines:
                host, what, number = line.split()
                self.told.append(Told(time.monotonic(), host, what, int(number)))


@contextlib.contextmanager
def listening(namespace: str, address: str) -> Iterator[Ear]:
    """At an address of a network namespace."""
    ear = Ear()
    with inside(namespace):
        server = socket.create_server((address, PORT))
    with server:

        def accept() -> None:
            with contextlib.suppress(OSError):
                while True:
                    link, _ = server.accept()
                    threading.Thread(target=ear.hear, args=[link], daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()
        yield ear
        server.shutdown(socket.SHUT_RDWR)
