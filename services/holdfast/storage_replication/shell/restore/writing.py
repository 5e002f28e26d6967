"""Makes volumes equal to an image, and writes only what differs. Everything here blocks."""

import errno
import socket
from collections.abc import Iterable, Iterator
from itertools import groupby

from holdfast.local.nbd_client import NbdClient, data_extents
from holdfast.local.volume_image.image import BLOCK, PIECE, split
from holdfast.wire import restores

Piece = tuple[int, int, bytes]
"""The index of a volume, an offset, and the data there."""
_ZEROES = bytes(PIECE)


class Writer:
    """Other threads may read `done`, and `changed` by volume. Both are bytes."""

    def __init__(self) -> None:
        self.done = 0
        self.changed: list[int] = []

    def write(self, clients: list[NbdClient], pieces: Iterable[Piece]) -> None:
        """On return the volumes durably hold the pieces, and zeroes everywhere else.

        Raises OSError, and what `pieces` raises.
        """
        pieces = iter(pieces)
        piece = next(pieces, None)
        for index, client in enumerate(clients):
            end = 0
            self.changed.append(0)
            while piece is not None and piece[0] == index:
                _, offset, data = piece
                if not end <= offset <= client.size - len(data):
                    break
                self._zero(client, end, offset)
                self._make_equal(client, offset, data)
                end, piece = offset + len(data), next(pieces, None)
            if piece is not None and not index < piece[0] < len(clients):
                raise OSError(errno.EINVAL, "a piece of the image is out of place")
            self._zero(client, end, client.size)
            client.flush()

    def _zero(self, client: NbdClient, offset: int, end: int) -> None:
        for start, count in split(data_extents(client, offset, end)):
            self.done += start - offset
            self._make_equal(client, start, _ZEROES[:count])
            offset = start + count
        self.done += end - offset

    def _make_equal(self, client: NbdClient, offset: int, data: bytes) -> None:
        try:
            present = client.read(offset, len(data))
        except OSError as error:
            if error.errno != errno.EIO:
                raise
            present = bytearray()  # a write cures a bad sector

        def action(start: int) -> str:
            block = data[start : start + BLOCK]
            if block == present[start : start + BLOCK]:
                return ""
            return "zero" if _ZEROES.startswith(block) else "write"

        for what, run in groupby(range(0, len(data), BLOCK), action):
            starts = list(run)
            part = memoryview(data)[starts[0] : starts[-1] + BLOCK]
            if what == "write":
                client.write(offset + starts[0], part)
            elif what == "zero":
                client.zero(offset + starts[0], len(part))
            self.changed[-1] += len(part) if what else 0
        self.done += len(data)


def received(connection: socket.socket) -> Iterator[Piece]:
    """The pieces that a command sends. Raises OSError unless it also sends their end."""
    with connection.makefile("rb") as stream:

        def read(count: int) -> bytes:
            if count > PIECE or len(data := stream.read(count)) < count:
                raise ConnectionError("the command has stopped sending the image")
            return data

        while True:
            index, offset, length = restores.PIECE.unpack(read(restores.PIECE.size))
            if not length:
                return
            yield index, offset, read(length)
