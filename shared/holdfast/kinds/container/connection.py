"""One request to an engine's API over its unix socket: bounded in size; the caller bounds the time.

Each has a connection of its own, so one that hangs holds up no other.
"""

import asyncio
import contextlib
import json
import os
import socket as sockets
import struct
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import h11

from holdfast.kinds.base import ActionFailed

MAX_ANSWER = 8 * 1024 * 1024
MAX_HEAD = 64 * 1024
READ = 64 * 1024


class NoEngine(ActionFailed):
    """Nobody listens: the engine is not installed, or does not run. So it starts nothing either."""


class Unsure(ActionFailed):
    """The engine cannot be asked now: what it runs may run on."""


class Refused(ActionFailed):
    """The engine said no."""

    def __init__(self, status: int, said: str) -> None:
        super().__init__(f"the container engine said: {said or status}")
        self.status, self.said = status, said


async def call(socket: str, method: str, target: str, body: object = None) -> bytes:
    """The whole answer. Raises Refused, NoEngine, Unsure, TimeoutError."""
    async with opened(socket, method, target, body) as parts:
        answer = bytearray()
        async for part in parts:
            answer += part
            if len(answer) > MAX_ANSWER:
                raise Unsure(f"{socket}: an answer of more than {MAX_ANSWER} bytes")
        return bytes(answer)


def root_of(path: str) -> str | None:
    """The engine's root folder, if that is this process's too: not so within a container."""
    with contextlib.suppress(OSError), sockets.socket(sockets.AF_UNIX) as connection:
        connection.setblocking(False)
        connection.connect(path)
        credentials = connection.getsockopt(sockets.SOL_SOCKET, sockets.SO_PEERCRED, 12)
        root = f"/proc/{struct.unpack('iII', credentials)[0]}/root"
        if os.path.samefile(root, "/"):
            return root
    return None


@asynccontextmanager
async def opened(
    socket: str, method: str, target: str, body: object = None
) -> AsyncIterator[AsyncIterator[bytes]]:
    """The answer's body as it comes, once the engine has agreed."""
    try:
        reader, writer = await asyncio.open_unix_connection(socket)
    except (FileNotFoundError, ConnectionRefusedError) as error:
        raise NoEngine(f"no container engine answers at {socket}: start it") from error
    except PermissionError as error:
        raise Unsure(f"{socket}: this service may not use it; run it as root") from error
    except OSError as error:
        raise Unsure(f"{socket}: {error.strerror or error}") from error
    exchange = _Exchange(reader, socket)
    try:
        writer.write(exchange.request(method, target, body))
        status = await exchange.status()
        if status >= 400:
            raise Refused(status, await exchange.refusal())
        yield exchange.parts()
    except TimeoutError:
        raise  # the caller's own
    except (OSError, h11.ProtocolError) as error:
        raise Unsure(f"the container engine at {socket} was lost: {error}") from error
    finally:
        writer.transport.abort()


class _Exchange:
    def __init__(self, reader: asyncio.StreamReader, socket: str) -> None:
        self._reader, self._socket = reader, socket
        self._http = h11.Connection(h11.CLIENT, max_incomplete_event_size=MAX_HEAD)

    def request(self, method: str, target: str, body: object) -> bytes:
        content = b"" if body is None else json.dumps(body).encode()
        headers = [("Host", "engine"), ("Connection", "close")]
        headers += [("Content-Length", str(len(content)))]
        if body is not None:
            headers.append(("Content-Type", "application/json"))
        sent = bytearray()
        for event in (
            h11.Request(method=method, target=target, headers=headers),
            h11.Data(data=content),
            h11.EndOfMessage(),
        ):
            sent += self._http.send(event) or b""
        return bytes(sent)

    async def status(self) -> int:
        while True:
            event = await self._next()
            if isinstance(event, h11.Response):
                return int(event.status_code)
            if not isinstance(event, h11.InformationalResponse):
                raise Unsure(f"the container engine at {self._socket} ended the connection")

    async def parts(self) -> AsyncIterator[bytes]:
        while isinstance(event := await self._next(), h11.Data):
            yield bytes(event.data)

    async def refusal(self) -> str:
        """Its reason, as `{"message": ...}`."""
        said = bytearray()
        async for part in self.parts():
            said += part[: READ - len(said)]
        with contextlib.suppress(ValueError, TypeError, KeyError):
            return str(json.loads(said)["message"]).strip()
        return said.decode(errors="replace").strip()[:400]

    async def _next(self) -> object:
        while (event := self._http.next_event()) is h11.NEED_DATA:
            self._http.receive_data(await self._reader.read(READ))
        return event
