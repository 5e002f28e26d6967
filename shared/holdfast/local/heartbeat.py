"""Ends a service whose event loop hangs, and sends heartbeats to its supervisor.

A thread of its own watches the loop; while that turns, it beats by systemd's notification protocol
(`NOTIFY_SOCKET`; READY=1, then WATCHDOG=1 twice a second), which `holdfast up` understands, too.
So a loop that hangs is ended here, with its stack in the log, and a process that does not run at
all by its supervisor. In a container nobody listens: only the first of the two remains.
"""

import asyncio
import contextlib
import faulthandler
import os
import signal
import socket
import threading
import time

from holdfast.clock import monotonic, wall_time
from holdfast.local import ticks

POLL_INTERVAL = 0.5
OWN_STALL = 2.0
"""Seconds between two looks from which on the observer itself stood still, and what it watches
maybe with it, as on a host that stalls: it counts anew."""
ADDRESS = "NOTIFY_SOCKET"
READY, BEAT = b"READY=1", b"WATCHDOG=1"
EXIT_WITHIN = 2
"""Seconds for the stack to reach the log; whoever reads the log may be what hangs."""


class Standstill:
    """One observer's view of one counter. `limit` in seconds."""

    def __init__(self, limit: float) -> None:
        self._limit = limit
        self._ticks = -1
        self._since = self._polled = 0.0

    def poll(self, ticks: int, now: float) -> bool:
        """Whether the counter has stood for `limit` seconds; to be asked every POLL_INTERVAL."""
        if ticks != self._ticks or now - self._polled > OWN_STALL:
            self._ticks, self._since = ticks, now
        self._polled = now
        return now - self._since >= self._limit


class Heartbeat:
    """The heartbeat of this process. `limit`: seconds without a turn of the loop that end it."""

    def __init__(self, limit: float) -> None:
        # Taken out of the environment, because it is nothing for workloads and helpers.
        self._address = os.environ.pop(ADDRESS, "").replace("@", "\0", 1)
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self._limit = limit
        self._ticks = 0

    def start(self) -> None:
        """Watch the running loop until the process ends: its teardown must not hang either."""
        self._tick(asyncio.get_running_loop())
        threading.Thread(target=self._run, name="heartbeat", daemon=True).start()

    def _tick(self, loop: asyncio.AbstractEventLoop) -> None:
        self._ticks += 1
        loop.call_later(ticks.until(POLL_INTERVAL), self._tick, loop)

    def _run(self) -> None:
        judge = Standstill(self._limit)
        self._notify(READY)
        while not judge.poll(self._ticks, monotonic()):
            self._notify(BEAT)
            time.sleep(ticks.until(POLL_INTERVAL))
        self._end()

    def _notify(self, what: bytes) -> None:
        if self._address:
            with contextlib.suppress(OSError):  # nobody listens, or not fast enough
                self._socket.sendto(what, self._address)

    def _end(self) -> None:
        """Past every lock that a thread may hold: no logging, no buffers, no handlers at exit."""
        signal.alarm(EXIT_WITHIN)
        message = f"{wall_time()} CRITICAL the event loop has hung for {self._limit} s: exiting\n"
        os.write(2, message.encode())
        faulthandler.dump_traceback(2)
        os._exit(1)
