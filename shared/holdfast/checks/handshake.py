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

GREETS_WITHIN, AGREES_WITHIN, ANSWERS_WITHIN = 1.5, 2.5, 10.0
"""Seconds for a greeting, for TLS and for HTTP, whose first answer after a start can be slow."""
_STATUS = re.compile(rb"HTTP/1\.\d ([1-5]\d\d)")
_CODE = re.compile(rb"\d{3}(?=[ -])|(\+|-|\* )(OK|ERR|BYE)")
_OK, _BAD_REQUEST = 200, 400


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


async def greeting(host: str, port: int, *, tls: bool = False) -> Opening:
    """Return how a server greets, if it does. Without `tls` it is sent nothing."""
    return await repeat(host, port, Opening(tls=tls, greeting=""), GREETS_WITHIN)


async def discover(host: str, port: int, *, may_greet: bool = True) -> Opening:
    """Return how a port answers HTTP and TLS.

    Another server might store these requests, so this is only for a port that is known to speak
    HTTP, or for a throw-away copy.
    """

    async def spoken(*, tls: bool) -> Opening:
        if may_greet and (heard := await greeting(host, port, tls=tls)) != Opening():
            return heard
        return await repeat(host, port, Opening(tls=tls, status=_OK), ANSWERS_WITHIN)

    plain = await spoken(tls=False)
    if plain not in (Opening(), Opening(status=_BAD_REQUEST)):
        return plain
    if not (await repeat(host, port, Opening(tls=True), AGREES_WITHIN)).tls:
        return plain
    return msgspec.structs.replace(await spoken(tls=True), tls=True)


async def repeat(host: str, port: int, like: Opening, within: float) -> Opening:
    """How a port answers the steps that gave `like`."""
    with contextlib.suppress(OSError):  # TimeoutError is one
        async with asyncio.timeout(within):
            return await _open((await resolve(host, within))[0], port, like)
    return Opening()


async def _open(addresses: Addresses, port: int, like: Opening) -> Opening:
    reader, writer = await asyncio.open_connection(sock=await connect(addresses, port))
    plain = writer.transport
    try:
        if like.tls:
            await writer.start_tls(unverified())
        if like.status:
            writer.write(b"GET / HTTP/1.0\r\nHost: localhost\r\n\r\n")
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
