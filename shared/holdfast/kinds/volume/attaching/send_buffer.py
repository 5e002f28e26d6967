"""Gives the socket of an nbd device room for all requests in flight, so that no send has to wait.

A signal interrupts only a send that waits. Until the rest of such a request is sent, a kernel
thread of the highest priority puts every other request back into the queue, again and again. On
a host with one processor, that can starve all programs until the host has lost its lease.
"""

import contextlib
import os
import socket
from collections.abc import Iterator
from pathlib import Path

from holdfast.local import pidfds

QUEUE = 32, 64
"""Requests in flight, and KiB of each. The kernel cannot free memory while it sends, so together
they must fit into its reserve, which is about 4 MiB on a host with 1 GiB."""
BYTES = 2 * QUEUE[0] * QUEUE[1] << 10
"""The size of the buffer, which includes the kernel's own data about each page."""
_SO_SNDBUFFORCE = 32


def enlarge(device: Path) -> None:
    """Enlarge the buffer of a device in /sys/block, whose queue must be limited to `QUEUE`.

    Raises OSError.
    """
    with _socket_of(device) as connection:
        # The kernel doubles the number.
        connection.setsockopt(socket.SOL_SOCKET, _SO_SNDBUFFORCE, BYTES // 2)


def too_small(device: Path) -> bool:
    """Return whether the buffer is within this process's reach, and has not been enlarged."""
    with contextlib.suppress(OSError), _socket_of(device) as connection:
        return connection.getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF) < BYTES
    return False


@contextlib.contextmanager
def _socket_of(device: Path) -> Iterator[socket.socket]:
    """Borrow the socket from nbd-client, which has no option for its buffer. Raises OSError."""
    pid = int((device / "pid").read_text())
    with open(pidfds.of(pid), "rb", buffering=0) as client:
        opened = {os.readlink(link): int(link.name) for link in Path(f"/proc/{pid}/fd").iterdir()}
        numbers = [number for target, number in opened.items() if target.startswith("socket:")]
        # In a container, the kernel's number of the client may be that of another process.
        if f"/dev/{device.name}" not in opened or len(numbers) != 1:
            raise ProcessLookupError(f"process {pid} is not the nbd-client of {device.name}")
        descriptor = pidfds.descriptor(client.fileno(), numbers[0])
    with socket.socket(fileno=descriptor) as connection:
        yield connection
