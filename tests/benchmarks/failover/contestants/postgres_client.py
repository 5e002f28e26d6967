"""Simple queries to a PostgreSQL that trusts its clients.

A psql for each would take longer than the probe's interval, and much of the machine.
"""

import socket
import struct

_VERSION = 3 << 16
_HEAD = struct.Struct("!cI")
_ROW, _ERROR, _READY = b"D", b"E", b"Z"
_FIRST_VALUE = 6
"""In a row: after the number of its columns and the length of the first."""


class Client:
    """One connection, made when it is needed. For one thread at a time."""

    def __init__(self, address: str, port: int, timeout: float) -> None:
        self._where, self._timeout = (address, port), timeout
        self._peer: socket.socket | None = None

    def ask(self, query: str) -> str:
        """The one value that a query returns, once its transaction is committed. Raises OSError."""
        try:
            if self._peer is None:
                self._peer = socket.create_connection(self._where, self._timeout)
                self._exchange(b"", struct.pack("!I", _VERSION) + b"user\0postgres\0\0")
            return self._exchange(b"Q", query.encode() + b"\0")
        except OSError:
            self.close()
            raise

    def close(self) -> None:
        """The next query connects anew."""
        if self._peer is not None:
            self._peer.close()
            self._peer = None

    def _exchange(self, kind: bytes, body: bytes) -> str:
        """A row comes before the commit, which may still fail: only `ready` acknowledges."""
        assert self._peer is not None
        self._peer.sendall(kind + struct.pack("!I", len(body) + 4) + body)
        value = b""
        while kind != _READY:
            kind, length = _HEAD.unpack(self._read(_HEAD.size))
            body = self._read(length - 4)
            if kind == _ERROR:
                raise ConnectionError(body.replace(b"\0", b" ").decode(errors="replace"))
            if kind == _ROW:
                value = body[_FIRST_VALUE:]
        return value.decode()

    def _read(self, size: int) -> bytes:
        assert self._peer is not None
        read = b""
        while len(read) < size:
            if not (more := self._peer.recv(size - len(read))):
                raise ConnectionError("PostgreSQL closed the connection")
            read += more
        return read
