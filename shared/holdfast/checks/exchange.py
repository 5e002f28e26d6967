"""One HTTP/1.1 request on a connection of its own, bounded in every way, whatever the server does.

Not by http.client, nor by what stands on it (requests, urllib3): those take an interim 103 for the
answer, and their time-outs are for each read, so that a server which drips bytes holds them for as
long as it likes. The caller sets the deadline for the whole. No redirects: they could lead to a
host that nobody named.
"""

import asyncio
import contextlib
import re
import socket
import ssl
from base64 import b64encode
from collections.abc import AsyncGenerator, Mapping
from email.parser import BytesHeaderParser
from urllib.parse import SplitResult, quote, unquote, urlsplit

import msgspec

MAX_HEAD = 32 * 1024
MAX_BODY = 64 * 1024
MAX_INTERIM = 16
"""Interim answers (1xx) before the final one."""
_STATUS_LINE = re.compile(rb"HTTP/1\.[01] ([1-5][0-9]{2})(?: [^\r\n]*)?\r\n")
_CHUNK_LINE = re.compile(rb"([0-9A-Fa-f]{1,16})[ \t]*(?:;[^\r\n]*)?\r\n")
_WITHOUT_BODY = (101, 204, 304)


class NoAnswer(Exception):
    """What came is not an HTTP answer, or not a whole one; in words."""


class Address(msgspec.Struct, frozen=True):
    """Where a request goes. Its representation may hold secrets: the path, the query, the user."""

    host: str
    port: int
    tls: bool
    named: str
    """Host and port as the `Host` header has them."""
    target: str
    """Path and query, with everything quoted that could end the request line early."""
    authorization: str = ""
    """Of a user and password in the address; empty if there are none."""


class Answer(msgspec.Struct, frozen=True):
    """The final answer; its body was read as far as it declared its length, and MAX_BODY."""

    status: int
    headers: Mapping[str, str]
    """By name in lower case."""
    short: str
    """How the body fell short of its length; empty if it did not."""
    found: bool = False
    """Whether the body has the wanted bytes."""


def address(url: str) -> Address:
    """The parts of an http or https URL. Raises ValueError, which names no secret."""
    parts = urlsplit(url)
    if not parts.hostname:
        raise ValueError("it names no host")
    tls = parts.scheme == "https"
    default = 443 if tls else 80
    port = parts.port or default
    host = f"[{parts.hostname}]" if ":" in parts.hostname else parts.hostname
    if not host.isascii():
        host = host.encode("idna").decode("ascii")
    return Address(
        host=parts.hostname,
        port=port,
        tls=tls,
        named=host if port == default else f"{host}:{port}",
        target=_target(parts),
        authorization=_basic(parts),
    )


async def exchange(
    to: Address,
    method: str,
    headers: Mapping[str, str],
    body: bytes = b"",
    *,
    over: socket.socket | None = None,
    context: ssl.SSLContext | None = None,
    wanted: bytes = b"",
) -> Answer:
    """Send one request and read its answer. The caller bounds the time.

    `over`: a connection to use and close. `context`: instead of the system's TLS settings.
    `wanted`: bytes to search the body for.
    Raises NoAnswer, OSError (also of TLS), and ValueError for headers that are not ASCII.
    """
    head = [f"{method} {to.target} HTTP/1.1", f"Host: {to.named}"]
    head += [f"{name}: {value}" for name, value in headers.items()]
    if to.authorization:
        head.append(f"Authorization: {to.authorization}")
    if body:
        head.append(f"Content-Length: {len(body)}")
    request = "\r\n".join([*head, "Connection: close", "", ""]).encode("ascii")
    reader, writer = await asyncio.open_connection(
        *(() if over else (to.host, to.port)),
        sock=over,
        ssl=(context or ssl.create_default_context()) if to.tls else None,
        server_hostname=to.host if to.tls else None,
        limit=MAX_HEAD,
    )
    try:
        writer.write(request + body)
        return await _answer(reader, wanted)
    except asyncio.IncompleteReadError as error:
        raise NoAnswer(
            f"the connection was closed after {len(error.partial)} bytes of an answer"
        ) from error
    except asyncio.LimitOverrunError as error:
        raise NoAnswer(f"the header is longer than {MAX_HEAD} bytes") from error
    finally:
        writer.transport.abort()  # a clean TLS shutdown could outlast the deadline


async def _answer(reader: asyncio.StreamReader, wanted: bytes) -> Answer:
    for _ in range(MAX_INTERIM):
        head = await reader.readuntil(b"\r\n\r\n")
        line = _STATUS_LINE.match(head)
        if line is None:
            raise NoAnswer("the answer is not HTTP")
        status = int(line[1])
        if status >= 200 or status == 101:  # 101 changes the protocol, which nobody asked for
            found = BytesHeaderParser().parsebytes(head[line.end() :])
            headers = {name.lower(): str(value) for name, value in reversed(found.items())}
            if status in _WITHOUT_BODY:
                return Answer(status, headers, "")
            return Answer(status, headers, *await _read_body(reader, headers, wanted))
    raise NoAnswer(f"{MAX_INTERIM} interim answers, and no final one")


async def _read_body(
    reader: asyncio.StreamReader, headers: Mapping[str, str], wanted: bytes
) -> tuple[str, bool]:
    """Read a body up to a bound: "" or how it fell short, and whether `wanted` is in it.

    A body without a length is read only until `wanted` is found: where it ends is the server's
    choice, and one that keeps the connection open would look as if it hung.
    """
    length = headers.get("content-length", "").strip()
    chunked = "chunked" in headers.get("transfer-encoding", "").lower()
    if not chunked and re.fullmatch(r"[0-9]{1,18}", length):
        try:
            return "", wanted in await reader.readexactly(min(int(length), MAX_BODY))
        except asyncio.IncompleteReadError as error:
            return f"the body ended after {len(error.partial)} of {int(length)} bytes", False
    body = bytearray()
    async with contextlib.aclosing(_pieces(reader, chunked)) as pieces:
        while wanted not in body[:MAX_BODY]:
            if len(body) >= MAX_BODY or not (piece := await anext(pieces, b"")):
                return "", False
            body += piece
    return "", True


async def _pieces(reader: asyncio.StreamReader, chunked: bool) -> AsyncGenerator[bytes, None]:
    """The body as it arrives, without the framing of chunks (RFC 9112, section 7.1)."""
    while not chunked:
        yield await reader.read(MAX_BODY)
    while True:
        line = _CHUNK_LINE.fullmatch(await reader.readuntil(b"\r\n"))
        if line is None:
            raise NoAnswer("a chunk of the body has no size")
        if not (left := int(line[1], 16)):
            return
        while left:
            piece = await reader.read(min(left, MAX_BODY))
            left -= len(piece)
            yield piece
        await reader.readexactly(2)


def _target(parts: SplitResult) -> str:
    path = quote(parts.path or "/", safe="/%:@!$&'()*+,;=~")
    query = quote(parts.query, safe="/%:@!$&'()*+,;=~?")
    return f"{path}?{query}" if query else path


def _basic(parts: SplitResult) -> str:
    """RFC 7617, in UTF-8."""
    if parts.username is None and parts.password is None:
        return ""
    pair = f"{unquote(parts.username or '')}:{unquote(parts.password or '')}"
    return f"Basic {b64encode(pair.encode()).decode('ascii')}"
