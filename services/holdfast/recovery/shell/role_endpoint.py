"""`GET /groups/NAME` for load balancers: 200 where the group is active, else 503.

This is a process of its own, which outlives recovery as the workloads do, so that a restart of
Holdfast is not seen at the port. It repeats what recovery told it last, but only until the node's
lease ends, and only while the group's processes live. Then it ends, too.

An upgrade does not replace it, so `Standing` may only be added to.
"""

import asyncio
import contextlib
import re
import socket
import sys
from collections.abc import Callable, Mapping
from http import HTTPStatus

import h11
import msgspec

from holdfast import clock
from holdfast.workloads import processes

TIMEOUT = 2.0
MAX_REQUEST = 8192
MAX_CONNECTIONS = 64
MAX_TOLD = 128 * 1024
TOLD_EVERY = 0.25
AWAY_AFTER, GONE_AFTER = 2 * TOLD_EVERY, 5.0
"""Seconds without a message until processes are checked here, and until this one may end."""
_METHODS = (b"GET", b"HEAD", b"OPTIONS")
_TARGET = re.compile(rb"/groups/([A-Za-z0-9_-]{1,64})/?(?:\?.*)?")
_USAGE = {"error": "ask for /groups/NAME"}


class Standing(msgspec.Struct, frozen=True, kw_only=True):
    """What recovery says of its node at the time `at`. The times are monotonic seconds."""

    node: str
    addresses: list[str]
    port: int
    at: float
    until: float
    """When the groups begin to stop, unless the lease is renewed."""
    phases: dict[str, str] = {}
    instances: dict[str, list[str]] = {}
    """The main processes of each group, each as `pid:start ticks`."""

    def states(self, now: float, alive: Callable[[str], bool]) -> dict[str, str]:
        """How each group stands now. Without a lease nothing is active, whatever still runs."""

        def of_active(group: str) -> str:
            if now >= self.until:
                return "stopping"
            # While recovery is there it knows better: a process may be replaced on purpose.
            away = now - self.at > AWAY_AFTER
            lost = away and not all(map(alive, self.instances.get(group, ())))
            return "failed" if lost else "active"

        return {
            group: of_active(group) if phase == "active" else phase
            for group, phase in self.phases.items()
        }

    def ends(self) -> float:
        """When there is nothing left to say, unless recovery speaks again."""
        return max(self.until, self.at + GONE_AFTER)


def answer(request: bytes, states: Mapping[str, str], node: str) -> bytes:
    """The whole response to the head of a request. Pure."""
    http = h11.Connection(h11.SERVER)
    # Only the request line counts. Load balancers send HTTP/1.1 without Host, which h11 refuses.
    line, end, _ = request.partition(b"\n")
    http.receive_data(line + end + b"Host: any\r\n\r\n")
    try:
        asked = http.next_event()
    except h11.RemoteProtocolError:
        asked = h11.NEED_DATA
    if not isinstance(asked, h11.Request) or not asked.http_version.startswith(b"1."):
        return _response(h11.Connection(h11.SERVER), 400, _USAGE)
    target = _TARGET.fullmatch(asked.target)
    if target is None or asked.method not in _METHODS:
        return _response(http, 404, _USAGE, asked.method)
    group = target[1].decode()
    if group not in states:
        return _response(http, 404, {"error": f"{node} runs no group of this name"}, asked.method)
    fields = {"group": group, "node": node, "state": states[group]}
    return _response(http, 200 if states[group] == "active" else 503, fields, asked.method)


def _response(
    http: h11.Connection, status: int, fields: dict[str, str], method: bytes = b"GET"
) -> bytes:
    body = msgspec.json.encode(fields) + b"\n"
    headers = [
        ("Content-Type", "application/json"),
        ("Content-Length", str(len(body))),
        ("Cache-Control", "no-store"),
        ("Connection", "close"),
    ]
    head = http.send(
        h11.Response(status_code=status, reason=HTTPStatus(status).phrase, headers=headers)
    )
    return head if method == b"HEAD" else head + http.send(h11.Data(body))


class Endpoint:
    """Answers from the newest standing that has arrived at the socket `told`."""

    def __init__(self, told: socket.socket) -> None:
        self._told = told
        self._standing = Standing(node="", addresses=[], port=0, at=clock.monotonic(), until=0.0)
        self._moved = False
        self._free = asyncio.Semaphore(MAX_CONNECTIONS)

    async def serve(self, listeners: list[socket.socket]) -> None:
        """Answer until recovery is gone for good, or wants another port."""
        asyncio.get_running_loop().add_reader(self._told, self._read)
        servers = [
            await asyncio.start_server(self._handle, sock=listener, limit=MAX_REQUEST)
            for listener in listeners
        ]
        while self._wanted():  # noqa: ASYNC110  no event tells that recovery is silent
            await asyncio.sleep(AWAY_AFTER)
        for server in servers:
            server.close()

    def _wanted(self) -> bool:
        self._read()
        return clock.monotonic() < self._standing.ends() and not self._moved

    def _read(self) -> None:
        with contextlib.suppress(BlockingIOError):
            while True:
                old = self._standing
                new = self._standing = msgspec.json.decode(self._told.recv(MAX_TOLD), type=Standing)
                if old.port and (old.addresses, old.port) != (new.addresses, new.port):
                    self._moved = True

    async def _handle(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            if not self._free.locked():
                async with self._free, asyncio.timeout(TIMEOUT):
                    request = await _head(reader)
                    self._read()
                    states = self._standing.states(clock.monotonic(), _alive)
                    writer.write(answer(request, states, self._standing.node))
                    await writer.drain()
        except TimeoutError, OSError:
            pass  # whoever asks does so again
        finally:
            with contextlib.suppress(OSError):
                writer.close()


def _alive(instance: str) -> bool:
    process = processes.parse_instance(instance)
    return process is None or processes.alive(process)


async def _head(reader: asyncio.StreamReader) -> bytes:
    """All up to the blank line; what there is, if it ends or is too long."""
    try:
        return await reader.readuntil(b"\r\n\r\n")
    except asyncio.IncompleteReadError as error:
        return error.partial
    except asyncio.LimitOverrunError:
        return b""


if __name__ == "__main__":
    # The first argument is the state folder, by which people tell these processes apart.
    told, *listening = (socket.socket(fileno=int(number)) for number in sys.argv[2:])
    asyncio.run(Endpoint(told).serve(listening))
