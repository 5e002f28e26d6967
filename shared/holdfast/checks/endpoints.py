"""Tries a service's ports from another machine, and tells which address answers."""

import asyncio
import contextlib
import socket

from holdfast import checks
from holdfast.kinds.section import TcpCheck
from holdfast.wire.surveys import Endpoint

ANSWERS_WITHIN = 2.0
DATAGRAMS = 2
"""One may be lost."""
_QUESTIONS = {
    53: b"HF\0\0\0\1\0\0\0\0\0\0\0\0\2\0\1",  # DNS: the root's name servers, without recursion
    123: b"\x23" + bytes(47),  # NTP: a client's request
}
"""By UDP port, a question for a server that is known to speak that port's protocol."""


async def answering(endpoint: Endpoint) -> str:
    """Return the address that answers: the endpoint's own if all is well, or empty if none does."""
    if endpoint.protocol == "tcp":
        check = TcpCheck(host=endpoint.address, port=endpoint.port, deadline=ANSWERS_WITHIN)
        return endpoint.address if (await checks.run(check)).ok else ""
    if endpoint.port not in _QUESTIONS:
        return ""
    loop = asyncio.get_running_loop()
    with contextlib.suppress(OSError):  # TimeoutError is one
        async with asyncio.timeout(ANSWERS_WITHIN):
            found = await loop.getaddrinfo(endpoint.address, endpoint.port, type=socket.SOCK_DGRAM)
            family, *_, target = found[0]
            heard = asyncio.Queue[str](1)
            # The socket is not connected, so that an answer from another address arrives too.
            link, _ = await loop.create_datagram_endpoint(lambda: _Listener(heard), family=family)
            with contextlib.closing(link):
                for _ in range(DATAGRAMS):
                    link.sendto(_QUESTIONS[endpoint.port], target)
                source = await heard.get()
            return endpoint.address if source == target[0] else source
    return ""


class _Listener(asyncio.DatagramProtocol):
    def __init__(self, heard: asyncio.Queue[str]) -> None:
        self._heard = heard

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        if self._heard.empty():
            self._heard.put_nowait(addr[0])
