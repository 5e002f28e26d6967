"""A blocking NBD client for a volume or a view on this machine. It knows holes."""

import contextlib
import os
import socket
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Self

from holdfast import nbd_protocol as nbd
from holdfast.local import unix_path
from holdfast.nbd_protocol import Command, Info, Option, OptionReply

STATUS_SPAN = 1 << 30
"""Bytes to ask `extents` about at once."""
_EXPORT = struct.Struct(">HQH")
_OFFSET = struct.Struct(">Q")
_ERROR = struct.Struct(">IH")


class NbdClient:
    """One connection, with one request at a time, for one thread at a time.

    Everything raises OSError: with the server's errno, as ConnectionError if the server has gone,
    or as TimeoutError. Nothing is repeated.
    """

    def __init__(self, path: str | Path, export: str, *, timeout: float = 60.0) -> None:
        """Connect to a Unix socket. `timeout`: seconds for which the server may be silent."""
        self._socket = socket.socket(socket.AF_UNIX)
        self._cookie = 0
        try:
            self._socket.settimeout(timeout)
            with unix_path.address(Path(path)) as short:
                self._socket.connect(short)
            self.size = self._negotiate(export.encode())
        except BaseException:
            self._socket.close()
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Disconnect. A request that another thread waits for fails."""
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)
        self._socket.close()

    def extents(self, offset: int, length: int) -> list[tuple[int, bool]]:
        """Consecutive lengths from `offset`, and whether each is known to be zeroes. They may
        cover less than `length`, which must be below 4 GiB."""
        extents = [
            (count, bool(state & nbd.STATE_ZERO))
            for kind, data in self._request(Command.BLOCK_STATUS, offset, length)
            if kind == nbd.CHUNK_BLOCK_STATUS
            for count, state in nbd.DESCRIPTOR.iter_unpack(data[4:])
        ]
        if not 0 < sum(count for count, _ in extents) <= length:
            raise ConnectionError("the NBD server's block status does not fit the request")
        return extents

    def read(self, offset: int, length: int) -> bytearray:
        """At most `MAX_PAYLOAD` bytes."""
        result, covered = bytearray(length), 0
        for kind, data in self._request(Command.READ, offset, length):
            if kind == nbd.CHUNK_OFFSET_DATA:
                start, count = _OFFSET.unpack_from(data)[0] - offset, len(data) - _OFFSET.size
                result[start : start + count] = memoryview(data)[_OFFSET.size :]
                covered += count
            elif kind == nbd.CHUNK_OFFSET_HOLE:
                covered += int.from_bytes(data[_OFFSET.size :])
        if covered != length or len(result) != length:
            raise ConnectionError("the NBD server's data does not fit the request")
        return result

    def write(self, offset: int, data: bytes | bytearray | memoryview) -> None:
        """At most `MAX_PAYLOAD` bytes. Durable after `flush`."""
        self._request(Command.WRITE, offset, len(data), data)

    def zero(self, offset: int, length: int) -> None:
        """Make a hole of less than 4 GiB. Durable after `flush`."""
        self._request(Command.WRITE_ZEROES, offset, length)

    def flush(self) -> None:
        """Make all answered writes durable."""
        self._request(Command.FLUSH, 0, 0)

    def _request(
        self, command: Command, offset: int, length: int, data: bytes | bytearray | memoryview = b""
    ) -> list[tuple[int, bytearray]]:
        """The type and payload of each chunk of the reply."""
        self._cookie += 1
        head = nbd.REQUEST.pack(nbd.REQUEST_MAGIC, 0, command, self._cookie, offset, length)
        self._socket.sendall(head + data)
        chunks, error, flags = [], 0, 0
        while not flags & nbd.CHUNK_DONE:
            start = self._receive(nbd.SIMPLE_REPLY.size)
            magic, simple_error, cookie = nbd.SIMPLE_REPLY.unpack(start)
            if cookie != self._cookie:
                raise ConnectionError("the NBD server has answered another request")
            if magic == nbd.SIMPLE_REPLY_MAGIC:
                error = simple_error
                break
            _, flags, kind, _, count = nbd.CHUNK.unpack(start + self._receive(4))
            chunks.append((kind, self._receive(count)))
            if kind >= nbd.CHUNK_ERROR:
                error = _ERROR.unpack_from(chunks[-1][1])[0]
        if error:
            raise OSError(error, os.strerror(error))
        return chunks

    def _negotiate(self, export: bytes) -> int:
        """Agree on structured replies and block status. Returns the export's size."""
        if self._receive(nbd.GREETING.size) != nbd.greeting():
            raise ConnectionError("this is not Holdfast's NBD server")
        self._socket.sendall(nbd.CLIENT_FLAGS.pack(nbd.Handshake.FIXED_NEWSTYLE))
        name = _counted(export)
        self._option(Option.STRUCTURED_REPLY, b"")
        self._option(Option.SET_META_CONTEXT, name + (1).to_bytes(4) + _counted(nbd.ALLOCATION))
        for info in self._option(Option.GO, name + bytes(2)):
            if info[:2] == Info.EXPORT.to_bytes(2):
                return int(_EXPORT.unpack(info)[1])
        raise ConnectionError("the NBD server did not tell the size")

    def _option(self, option: Option, data: bytes) -> list[bytearray]:
        self._socket.sendall(nbd.OPTION.pack(nbd.OPTION_MAGIC, option, len(data)) + data)
        replies: list[bytearray] = []
        while True:
            _, _, kind, count = nbd.OPTION_REPLY.unpack(self._receive(nbd.OPTION_REPLY.size))
            reply = self._receive(count)
            if kind == OptionReply.ACK:
                return replies
            if kind >= OptionReply.ERR_UNSUP:
                raise ConnectionError(f"the NBD server refuses: {reply.decode(errors='replace')}")
            replies.append(reply)

    def _receive(self, count: int) -> bytearray:
        if count > nbd.MAX_PAYLOAD + _OFFSET.size:
            raise ConnectionError("the NBD server's reply is too long")
        data = bytearray(count)
        rest = memoryview(data)
        while rest:
            if not (got := self._socket.recv_into(rest)):
                raise ConnectionError("the NBD server has closed the connection")
            rest = rest[got:]
        return data


def data_extents(client: NbdClient, offset: int, end: int) -> Iterator[tuple[int, int]]:
    """Offset and length of each part of a range that may hold data. Raises OSError."""
    while offset < end:
        for length, zero in client.extents(offset, min(STATUS_SPAN, end - offset)):
            if not zero:
                yield offset, length
            offset += length


def _counted(text: bytes) -> bytes:
    return len(text).to_bytes(4) + text
