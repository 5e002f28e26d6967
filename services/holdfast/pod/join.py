"""`python -m holdfast.pod join SERVICE`: run a service in the container of this one's host.

Containers that share namespaces by their engine's means do not all come back when it is started
again: one that is started before the owner of the namespaces fails, and is not tried again. This
one waits for its host, and ends when the host or the service does; the engine starts it anew.
"""

import contextlib
import os
import select
import socket
import sys
import time
from pathlib import Path

from holdfast.pod import protocol

HOST_WITHIN = 60.0
"""Seconds. After that the engine tries it again."""
POLL = 0.2
_HOST_GONE = 1


def run(service: str, path: Path) -> int:
    """The exit code of the service, which the container that listens at `path` runs."""
    signals = protocol.signal_pipe()
    with socket.socket(socket.AF_UNIX) as connection:
        if not _connect(connection, path, signals):
            return _HOST_GONE
        protocol.send_request(connection, service, os.environ)
        while True:
            ready, _, _ = select.select([connection.fileno(), signals], [], [])
            if signals in ready:
                with contextlib.suppress(OSError):
                    connection.sendall(os.read(signals, 64))
            if connection.fileno() in ready:
                try:
                    code = connection.recv(1)
                except ConnectionError:
                    code = b""
                return code[0] if code else _HOST_GONE


def _connect(connection: socket.socket, path: Path, signals: int) -> bool:
    """Once the host is there; False if it does not come, or if we are told to end."""
    deadline = time.monotonic() + HOST_WITHIN
    while time.monotonic() < deadline:
        try:
            connection.connect(str(path))
        except FileNotFoundError, ConnectionRefusedError:
            if select.select([signals], [], [], POLL)[0]:
                return False
        else:
            return True
    sys.stderr.write(f"{path}: the container of this host is not there: is it started?\n")
    return False
