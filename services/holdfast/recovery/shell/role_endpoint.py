"""`GET /groups/NAME` for load balancers: 200 where the group is active, else 503.

The answer needs no bus. A group counts as active only while the node's lease lasts.
"""

import asyncio
import contextlib
import logging
import re
from collections.abc import Callable, Mapping

import msgspec

TIMEOUT = 2.0
MAX_REQUEST = 8192
MAX_CONNECTIONS = 64
AGAIN_AFTER = 5.0
_REQUEST = re.compile(
    rb"(GET|HEAD|OPTIONS) /groups/([A-Za-z0-9_-]{1,64})/?(?:\?[^ ]*)? HTTP/1\.[01]\r?\n"
)
_REASONS = {200: "OK", 400: "Bad Request", 404: "Not Found", 503: "Service Unavailable"}
_log = logging.getLogger("holdfast.recovery")

States = Callable[[], Mapping[str, str]]
"""How each group of this node stands; `active`: it serves here."""


def answer(request: bytes, states: Mapping[str, str], node: str) -> bytes:
    """The whole response to the head of a request. Pure."""
    asked = _REQUEST.match(request)
    if asked is None:
        document: dict[str, str] = {"error": "ask for /groups/NAME"}
        return _response(404 if b" HTTP/1." in request.split(b"\n")[0] else 400, document)
    group = asked[2].decode()
    if group not in states:
        return _response(404, {"error": f"{node} runs no group of this name"}, asked[1])
    state = states[group]
    document = {"group": group, "node": node, "state": state}
    return _response(200 if state == "active" else 503, document, asked[1])


def _response(status: int, document: dict[str, str], method: bytes = b"GET") -> bytes:
    body = msgspec.json.encode(document) + b"\n"
    head = (
        f"HTTP/1.1 {status} {_REASONS[status]}\r\nContent-Type: application/json\r\n"
        f"Content-Length: {len(body)}\r\nCache-Control: no-store\r\nConnection: close\r\n\r\n"
    )
    return head.encode() + (b"" if method == b"HEAD" else body)


async def serve(addresses: list[str], port: int, node: str, states: States) -> None:
    """Answer until cancelled. A port that is taken is tried again: nothing else waits for it."""
    free = asyncio.Semaphore(MAX_CONNECTIONS)

    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            if not free.locked():
                async with free, asyncio.timeout(TIMEOUT):
                    request = await _head(reader)
                    writer.write(answer(request, states(), node))
                    await writer.drain()
        except (TimeoutError, OSError):
            pass  # whoever asks does so again
        finally:
            with contextlib.suppress(OSError):
                writer.close()

    logged = False
    while True:
        try:
            server = await asyncio.start_server(handle, addresses, port, limit=MAX_REQUEST)
        except OSError as error:
            if not logged:
                _log.error(
                    "load balancers get no answer at port %d: %s. Cure: stop what listens there, "
                    "or choose another `cluster.group_port`",
                    port,
                    error.strerror or error,
                )
            logged = True
            await asyncio.sleep(AGAIN_AFTER)
            continue
        async with server:
            await server.serve_forever()


async def _head(reader: asyncio.StreamReader) -> bytes:
    """All up to the blank line; what there is, if it ends or is too long."""
    try:
        return await reader.readuntil(b"\r\n\r\n")
    except asyncio.IncompleteReadError as error:
        return error.partial
    except asyncio.LimitOverrunError:
        return b""
