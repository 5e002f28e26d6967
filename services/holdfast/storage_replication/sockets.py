"""What NBD connections and links between members share: socket options and the receive buffer.

Small messages are sent at once, and a dead machine is noticed. Input arrives in one buffer, which
the transport fills and the protocol parses in place.
"""

import asyncio
import socket
from typing import NamedTuple

JOIN_UP_TO = 64 * 1024
"""Bytes that are cheaper to copy into one piece than to hand over as many."""
BUFFER_SIZE = 256 * 1024
LEAST_SPACE = 64 * 1024
"""Bytes of room below which what is left is moved to the front."""


class Liveness(NamedTuple):
    """When a silent TCP connection is given up."""

    idle: int
    """Seconds until it is asked."""
    every: int
    """Seconds between further questions."""
    tries: int
    unsent: int
    """Seconds that what was sent may wait for its acknowledgement."""


def tune(transport: asyncio.Transport, liveness: Liveness) -> None:
    """Of a TCP connection; others are left alone."""
    sock = transport.get_extra_info("socket")
    if sock.family not in (socket.AF_INET, socket.AF_INET6):
        return
    for level, option, value in (
        (socket.IPPROTO_TCP, socket.TCP_NODELAY, 1),
        (socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1),
        (socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, liveness.idle),
        (socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, liveness.every),
        (socket.IPPROTO_TCP, socket.TCP_KEEPCNT, liveness.tries),
        (socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, liveness.unsent * 1000),
    ):
        sock.setsockopt(level, option, value)


class ReceiveBuffer:
    """Input that is not dealt with yet. Never grows."""

    def __init__(self, size: int = BUFFER_SIZE) -> None:
        """In bytes: more than what must have arrived whole to be dealt with."""
        self._size = size
        self._whole = memoryview(bytearray(size))
        self._start = self._end = 0

    def space(self) -> memoryview:
        """Room for the transport to fill; never empty unless all of the buffer waits for more."""
        if self._start == self._end:
            self._start = self._end = 0
        elif self._size - self._end < LEAST_SPACE and self._start:
            left = self._end - self._start
            self._whole[:left] = self._whole[self._start : self._end]
            self._start, self._end = 0, left
        return self._whole[self._end :]

    def filled(self, count: int) -> None:
        """The transport put `count` bytes into the space."""
        self._end += count

    @property
    def data(self) -> memoryview:
        """All that is not consumed."""
        return self._whole[self._start : self._end]

    def consume(self, count: int) -> None:
        """The first `count` bytes of `data` are dealt with."""
        self._start += count
