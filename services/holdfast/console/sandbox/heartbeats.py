"""Receives the heartbeats of a place's programs, and finds those that hang.

The protocol is systemd's, so a service cannot tell which of the two supervises it. The kernel
vouches for the sender's pid. A nats-server has no heartbeat: that it answers is one.
"""

import asyncio
import socket
import struct
from uuid import uuid4

from holdfast.local.heartbeat import BEAT, Standstill

START_LIMIT = 60.0
"""Seconds for the first beat: loading and reading a configuration on a busy machine."""
AT_ONCE = 64
_CREDENTIALS = struct.Struct("iII")


class Heartbeats:
    """A socket in the abstract namespace: no file, and no limit to the length of a folder's name.

    `limit`: seconds without a beat after which a service stands still.
    """

    def __init__(self, limit: float) -> None:
        self._limit = limit
        self._heard: dict[int, int] = {}
        self._detectors: dict[int, Standstill] = {}
        name = f"holdfast-{uuid4()}"
        self.address = f"@{name}"
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        self._socket.bind(f"\0{name}")
        asyncio.get_running_loop().add_reader(self._socket, self._read)

    def close(self) -> None:
        """Listen no more."""
        asyncio.get_running_loop().remove_reader(self._socket)
        self._socket.close()

    def expect(self, pid: int) -> None:
        """This process was started just now, and will beat."""
        self._heard[pid] = 0
        self._detectors[pid] = Standstill(START_LIMIT)

    def forget(self, pid: int) -> None:
        """This process has ended."""
        self._heard.pop(pid, None)
        self._detectors.pop(pid, None)

    def hanging(self, now: float) -> list[int]:
        """The processes that stand still; to be asked every POLL_INTERVAL seconds."""
        return [
            pid for pid, detector in self._detectors.items() if detector.poll(self._heard[pid], now)
        ]

    def _read(self) -> None:
        for _ in range(AT_ONCE):
            try:
                data, extra, _, _ = self._socket.recvmsg(4096, socket.CMSG_SPACE(_CREDENTIALS.size))
            except BlockingIOError:
                return
            for _, kind, value in extra:
                if kind == socket.SCM_CREDENTIALS and BEAT in data.split(b"\n"):
                    self.heard(_CREDENTIALS.unpack(value)[0])

    def heard(self, pid: int) -> None:
        """This process beats."""
        if self._heard.get(pid) == 0:
            self._detectors[pid] = Standstill(self._limit)
        if pid in self._heard:
            self._heard[pid] += 1
