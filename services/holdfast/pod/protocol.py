"""What a container that joins says to its host's container, over a socket in their state folder.

One connection is one process. It begins with a `Join`, which carries the joiner's standard output
and error as descriptors; then each byte from the joiner is a signal, and the only one from the host
is the exit code.
"""

import json
import os
import signal
import socket
from collections.abc import Collection, Mapping
from pathlib import Path

SOCKET = "host.sock"
WORKLOADS = Path("/run/workloads/socket")
"""Where `holdfast.pod.workloads` listens. There a service is a module with its arguments."""
SERVICES = ("monitor", "storage_replication", "failover_decider")
"""Those that may join; recovery is the host's own."""
MAX_REQUEST = 64 * 1024


class BadRequest(Exception):
    """Whoever connected does not speak this protocol."""


def socket_path(environment: Mapping[str, str]) -> Path:
    """In the state folder, which only containers of that host mount. Raises KeyError."""
    return Path(environment["HOLDFAST_STATE"]) / SOCKET


def signal_pipe(*more: signal.Signals) -> int:
    """From now on SIGTERM, SIGINT and these signals are only bytes to read from this descriptor."""
    signals, wakeup = os.pipe()
    os.set_blocking(wakeup, False)
    signal.set_wakeup_fd(wakeup)
    for number in (signal.SIGTERM, signal.SIGINT, *more):
        signal.signal(number, lambda *_: None)
    return signals


def exit_code(returned: int) -> int:
    """A child's return code as a shell gives it."""
    return returned if returned >= 0 else 128 - returned


def send_request(connection: socket.socket, service: str, environment: Mapping[str, str]) -> None:
    """Begin: this service, with our output. Raises OSError."""
    request = json.dumps({"service": service, "environment": dict(environment)}).encode()
    length = len(request).to_bytes(4, "big")
    socket.send_fds(connection, [length], [1, 2])
    connection.sendall(request)


def receive_request(
    connection: socket.socket, services: Collection[str] | None = SERVICES
) -> tuple[str, dict[str, str], list[int]]:
    """The service, its environment and its output's two descriptors, which are the caller's to
    close. Raises BadRequest, OSError, TimeoutError."""
    length, descriptors, _, _ = socket.recv_fds(connection, 4, 2)
    try:
        size = int.from_bytes(length, "big")
        if len(length) != 4 or len(descriptors) != 2 or size > MAX_REQUEST:
            raise BadRequest("it does not begin as it must")
        request = bytearray()
        while len(request) < size:
            more = connection.recv(size - len(request))
            if not more:
                raise BadRequest("it ended early")
            request += more
        fields = json.loads(request)
        service, environment = fields["service"], fields["environment"]
        if services is not None and service not in services:
            raise BadRequest(f"{service} is none of {', '.join(services)}")
        variables = {str(key): str(value) for key, value in environment.items()}
        return str(service), variables, descriptors
    except BaseException as error:
        for descriptor in descriptors:
            os.close(descriptor)
        if isinstance(error, (ValueError, KeyError, TypeError, AttributeError)):
            raise BadRequest(f"it is no request: {error}") from error
        raise
