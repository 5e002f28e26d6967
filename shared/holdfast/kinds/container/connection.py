"""One request to an engine's API over its unix socket: bounded in size; the caller bounds the time.

Each has a connection of its own, so one that hangs holds up no other.
"""

import asyncio
import contextlib
import os
import socket as sockets
import struct
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import orjson

from holdfast.http_client import NoAnswer, Response, request
from holdfast.kinds.base import ActionFailed
from holdfast.local.program_logs import ProgramLog

MAX_ANSWER = 8 * 1024 * 1024
MAX_HEAD = 64 * 1024
MAX_REASON = 64 * 1024


class NoEngine(ActionFailed):
    """Nobody listens: the engine is not installed, or does not run. So it starts nothing either."""


class Unsure(ActionFailed):
    """The engine cannot be asked now: what it runs may run on."""


class Refused(ActionFailed):
    """The engine said no. Its `body` may repeat a volume's options or a hook's output."""

    def __init__(self, status: int, body: str) -> None:
        self.status, self.body = status, body
        self._problem = f"the container engine has refused a request with status {status}"
        super().__init__(f"{self._problem}: see the engine's log")

    def explain(self, log: ProgramLog) -> str:
        """Put the engine's words into the log, and return a reason that names it."""
        return self._problem + log.keep(self._problem, self.body.encode(errors="replace"))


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
    headers = {} if body is None else {"Content-Type": "application/json"}
    content = b"" if body is None else orjson.dumps(body)
    try:
        reader, writer = await asyncio.open_unix_connection(socket)
    except (FileNotFoundError, ConnectionRefusedError) as error:
        raise NoEngine(f"no container engine answers at {socket}: start it") from error
    except PermissionError as error:
        raise Unsure(f"{socket}: this service may not use it; run it as root") from error
    except OSError as error:
        raise Unsure(f"{socket}: {error.strerror or error}") from error
    response = Response(reader, MAX_HEAD)
    try:
        writer.write(request(method, "engine", target, headers, content))
        status = await response.status()
        if status >= 400:
            raise Refused(status, await _refusal(response))
        yield _parts(response)
    except TimeoutError:
        raise  # the caller's own
    except (OSError, NoAnswer) as error:
        raise Unsure(f"the container engine at {socket} was lost: {error}") from error
    finally:
        writer.transport.abort()


async def _parts(response: Response) -> AsyncIterator[bytes]:
    while part := await response.part():
        yield part


async def _refusal(response: Response) -> str:
    """The engine's reason, which comes as `{"message": ...}`."""
    body = bytearray()
    async for part in _parts(response):
        body += part[: MAX_REASON - len(body)]
    with contextlib.suppress(ValueError, TypeError, KeyError):
        return str(orjson.loads(body)["message"]).strip()
    return body.decode(errors="replace").strip()[:400]
