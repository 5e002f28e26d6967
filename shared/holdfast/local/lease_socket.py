"""Carries the node's lease from recovery to a data path whose storage service is away.

Otherwise the end of that service would freeze a sound volume when the last renewal runs out.
"""

import contextlib
import os
import socket
import struct
from pathlib import Path

from holdfast.local.unix_path import address

NAME = "lease.sock"
_LEASE = struct.Struct("dd")  # since, valid until
_KIND = socket.SOCK_DGRAM | socket.SOCK_NONBLOCK


def send(folder: Path, since: float, valid_until: float) -> None:
    """To the data path that has this folder, if it listens."""
    if os.path.exists(folder / NAME):
        with (
            contextlib.suppress(OSError),
            socket.socket(socket.AF_UNIX, _KIND) as link,
            address(folder / NAME) as name,
        ):
            link.sendto(_LEASE.pack(since, valid_until), name)


class Listener:
    """The socket exists from the first `read` until `close`, and only for its user and root."""

    def __init__(self, folder: Path) -> None:
        self._path = folder / NAME
        self._socket: socket.socket | None = None

    def read(self, since: float) -> float:
        """The newest end of the lease that has lasted since then; 0.0 if none has come."""
        latest = 0.0
        with contextlib.suppress(OSError, struct.error):
            self._socket = self._socket or self._open()
            while True:
                began, until = _LEASE.unpack(self._socket.recv(_LEASE.size))
                latest = max(latest, until if began == since else 0.0)
        return latest

    def close(self) -> None:
        """May be repeated."""
        if self._socket is not None:
            self._socket.close()
            self._socket = None
            with contextlib.suppress(OSError):
                self._path.unlink()

    def _open(self) -> socket.socket:
        self._path.unlink(missing_ok=True)
        with socket.socket(socket.AF_UNIX, _KIND) as link, address(self._path) as name:
            os.fchmod(link.fileno(), 0o600)
            link.bind(name)
            return link.dup()
