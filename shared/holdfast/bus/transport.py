"""The TCP (or TLS) connection under the bus: it fails fast and never delivers late.

Whatever was written while the network was cut must die with the connection. A plain socket keeps
it in the kernel's buffer and delivers it when the cut heals, seconds after the caller was told of
a time-out; a stale order could then be carried out. Measured: see docs/design/contracts.md.
"""

import asyncio
import contextlib
import socket
import ssl
import struct
from collections.abc import Callable
from urllib.parse import ParseResult

from nats.aio.transport import Transport

USER_TIMEOUT_MS = 3000
"""How long sent bytes may stay unacknowledged before the kernel drops the connection."""

READ_BYTES = 32 * 1024
_LINGER_RESET = struct.pack("ii", 1, 0)


class AbortingTransport(Transport):
    """Closed by a reset, and emptied of everything not yet sent."""

    def __init__(self, dropped: Callable[[], None], local: str | None = None) -> None:
        """`dropped` is called when a connection is dropped, with all that was to be sent on it.

        `local`: the address of this machine to connect from; it chooses the network.
        """
        self._dropped = dropped
        self._local = (local, 0) if local else None
        self._reader: asyncio.StreamReader | None = None
        self._writer: asyncio.StreamWriter | None = None
        self._bare: asyncio.StreamWriter | None = None
        """The connection below TLS; it must not be collected while TLS runs on it."""

    def __bool__(self) -> bool:
        # Up to 2.16 nats-py makes its own transport unless the one it has is true.
        return True

    @property
    def opened(self) -> bool:
        """Whether a connection was ever made through this very transport."""
        return self._writer is not None

    async def connect(self, uri: ParseResult, buffer_size: int, connect_timeout: int) -> None:
        """Open a fresh connection. nats-py forgets the last one when its handshake failed."""
        self.close()
        async with asyncio.timeout(connect_timeout):
            self._reader, self._writer = await asyncio.open_connection(
                uri.hostname, uri.port, limit=buffer_size, local_addr=self._local
            )
        self._bare = self._writer
        # asyncio allocates this much for every read: its 256 KiB would be mapped anew each time.
        with contextlib.suppress(AttributeError):
            self._writer.transport.max_size = READ_BYTES  # type: ignore[attr-defined]
        sock = self._writer.get_extra_info("socket")
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, USER_TIMEOUT_MS)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _LINGER_RESET)

    async def connect_tls(
        self,
        uri: str | ParseResult,
        ssl_context: ssl.SSLContext,
        buffer_size: int,
        connect_timeout: int,
    ) -> None:
        """Upgrade to TLS, against the first writer, whatever it was upgraded to before."""
        bare = self._bare
        if bare is None:
            raise ConnectionError("there is no connection to speak TLS on")
        loop = asyncio.get_running_loop()
        reader = asyncio.StreamReader(limit=buffer_size)
        protocol = _OverTls(reader)
        async with asyncio.timeout(connect_timeout):
            transport = await loop.start_tls(
                bare.transport,
                protocol,
                ssl_context,
                server_hostname=uri if isinstance(uri, str) else uri.hostname,
            )
        if transport is None:
            raise ConnectionError("the connection was closed during the TLS handshake")
        self._reader = reader
        self._writer = asyncio.StreamWriter(transport, protocol, reader, loop)

    def write(self, payload: bytes) -> None:
        """Hand bytes to the connection; `drain` waits until it has room."""
        self._open_writer().write(payload)

    def writelines(self, payload: list[bytes]) -> None:
        """Several at once."""
        self.write(b"".join(payload))

    async def drain(self) -> None:
        """Wait until the connection has taken most of what was written."""
        await self._open_writer().drain()

    async def read(self, buffer_size: int) -> bytes:
        """What has come, up to `buffer_size`."""
        return await self._open_reader().read(buffer_size)

    async def readline(self) -> bytes:
        """One line, as the handshake has them."""
        line = await self._open_reader().readline()
        if not line:
            # nats-py would take the end for a success. It follows a certificate that is not pinned.
            raise ConnectionError("the server closed the connection during the handshake")
        return line

    def at_eof(self) -> bool:
        """Whether the server closed the connection, or there is none."""
        return self._reader is None or self._reader.at_eof()

    def close(self) -> None:
        """Reset the connection; drop what it and the client still hold."""
        for writer in (self._writer, self._bare):
            if writer is not None:
                writer.transport.abort()
        self._dropped()

    async def wait_closed(self) -> None:
        """Let the event loop run the abort. Unlike a TLS shutdown it needs no answer."""
        await asyncio.sleep(0)

    def _open_writer(self) -> asyncio.StreamWriter:
        if self._writer is None:
            raise ConnectionError("not connected")
        return self._writer

    def _open_reader(self) -> asyncio.StreamReader:
        if self._reader is None:
            raise ConnectionError("not connected")
        return self._reader


class _OverTls(asyncio.StreamReaderProtocol):
    """TLS cannot stay half open; asyncio warns at each end of file of a protocol that asks to."""

    def eof_received(self) -> bool:
        super().eof_received()
        return False
