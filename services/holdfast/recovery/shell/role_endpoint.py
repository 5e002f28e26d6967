"""`GET /groups/NAME` for load balancers: 200 where the group is active, else 503.

The answer needs no bus. A group counts as active only while the node's lease lasts.
"""

import asyncio
import contextlib
import logging
import re
from collections.abc import Callable, Mapping
from http import HTTPStatus

import h11
import msgspec

TIMEOUT = 2.0
MAX_REQUEST = 8192
MAX_CONNECTIONS = 64
AGAIN_AFTER = 5.0
_METHODS = (b"GET", b"HEAD", b"OPTIONS")
_TARGET = re.compile(rb"/groups/([A-Za-z0-9_-]{1,64})/?(?:\?.*)?")
_USAGE = {"error": "ask for /groups/NAME"}
_log = logging.getLogger("holdfast.recovery")

States = Callable[[], Mapping[str, str]]
"""How each group of this node stands; `active`: it serves here."""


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
