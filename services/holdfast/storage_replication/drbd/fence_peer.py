"""DRBD's `fence-peer` handler: may this node write without its peer? The storage service says.

Writes are frozen while it runs, so it imports next to nothing. If it fails they stay frozen, and
the storage service thaws them once the record allows it.
"""

import os
import socket
import sys

FOLDER = "/run/holdfast/drbd"
SCRIPT = f"{FOLDER}/fence-peer"
"""Runs this module. The storage service writes it, so DRBD's files outlive an upgrade."""
GRANTED = b"granted"
WITHIN = 20.0
PEER_IS_OUTDATED = 4
"""The exit code with which DRBD goes on alone."""


def socket_path(resource: str) -> str:
    """Where the storage service answers for a resource."""
    return f"{FOLDER}/{resource}.sock"


def main() -> int:
    """The exit code for DRBD."""
    path = socket_path(os.environ.get("DRBD_RESOURCE", ""))
    try:
        with socket.socket(socket.AF_UNIX) as service:
            service.settimeout(WITHIN)
            service.connect(path)
            answer = service.recv(1024)
    except OSError as error:
        answer = f"{path}: {error}; does storage_replication run?".encode()
    if answer == GRANTED:
        return PEER_IS_OUTDATED
    sys.stderr.buffer.write(answer + b"\n")
    return 1


if __name__ == "__main__":
    sys.exit(main())
