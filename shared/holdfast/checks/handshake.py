"""How a server begins a connection: with TLS, with a greeting, or by answering HTTP.

The kernel accepts connections for a server that hangs, but does none of these.
"""

import asyncio
import contextlib
import re

import msgspec

from holdfast.checks.names import Addresses, resolve
from holdfast.checks.result import CheckResult, despite, inconclusive, unconnected
from holdfast.checks.tcp import connect
from holdfast.http_client import unverified
from holdfast.kinds.section import HandshakeCheck
from holdfast.wire.behaviour import Opening

GREETS_WITHIN, ANSWERS_WITHIN = 1.5, 2.5
"""Seconds, while the protocol is unknown."""
_UNKNOWN = 100
"""As a status: the port may not speak HTTP. Other servers log a `Host` line as an attack."""
_STATUS = re.compile(rb"HTTP/1\.\d ([1-5]\d\d)")
_CODE = re.compile(rb"\d{3}(?=[ -])|(\+|-|\* )(OK|ERR|BYE)")
_BAD_REQUEST = 400


async def run(check: HandshakeCheck, prepare_within: float) -> CheckResult:
    """Any greeting passes: a restart does not help a server that says it is too busy."""
    addresses, doubts = await resolve(check.host, prepare_within)
    if not addresses:
        return inconclusive(doubts[0])
    like = Opening(tls=check.tls, greeting="" if check.greeting else None)
    where = f"{check.host}:{check.port}"
    try:
        async with asyncio.timeout(check.deadline):
            found = await _open(addresses, check.port, like)
    except TimeoutError:
        reason = f"{where}: no answer within {check.deadline:g} s"
        return despite(doubts, CheckResult(ok=False, reason=reason, slow=True))
    except OSError as error:
        return despite(doubts, unconnected(check.host, check.port, error))
    return despite(doubts, CheckResult(ok=True, reason=f"{where} answers with {found}"))


async def discover(host: str, port: int) -> Opening:
    """How a port of an unknown protocol answers. A server that greets is sent nothing."""
    plain = await _spoken(host, port, tls=False)
    if plain not in (Opening(), Opening(status=_BAD_REQUEST)):
        return plain
    if not (await repeat(host, port, Opening(tls=True), ANSWERS_WITHIN)).tls:
        return plain
    return msgspec.structs.replace(await _spoken(host, port, tls=True), tls=True)


async def repeat(host: str, port: int, like: Opening, within: float) -> Opening:
    """How a port answers the steps that gave `like`."""
    with contextlib.suppress(OSError):  # TimeoutError is one
        async with asyncio.timeout(within):
            return await _open((await resolve(host, within))[0], port, like)
    return Opening()


async def _spoken(host: str, port: int, *, tls: bool) -> Opening:
    found = await repeat(host, port, Opening(tls=tls, greeting=""), GREETS_WITHIN)
    if found.greeting is not None:
        return found
    found = await repeat(host, port, Opening(tls=tls, status=_UNKNOWN), ANSWERS_WITHIN)
    return await repeat(host, port, found, ANSWERS_WITHIN) if found.status else found


async def _open(addresses: Addresses, port: int, like: Opening) -> Opening:
    reader, writer = await asyncio.open_connection(sock=await connect(addresses, port))
    plain = writer.transport
    try:
        if like.tls:
            await writer.start_tls(unverified())
        if like.status:
            host = b"" if like.status == _UNKNOWN else b"Host: localhost\r\n"
            writer.write(b"GET / HTTP/1.0\r\n%b\r\n" % host)
            status = _STATUS.match(await reader.read(4096))
            return Opening(tls=like.tls, status=int(status[1]) if status else 0)
        if like.greeting is None:
            return Opening(tls=like.tls)
        if not (first := await reader.read(4096)):
            raise ConnectionError("the connection was closed without a greeting")
        code = _CODE.match(first)
        return Opening(tls=like.tls, greeting=code[0].decode() if code else "")
    finally:
        plain.abort()
