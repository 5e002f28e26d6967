"""The container that holds a host's long-lived processes: data paths, attached volumes, programs.

The engine kills what is left in a container's control group when the container ends. So the
containers `storage` and `recovery` have their services started here (`holdfast.pod outlive`), in
their own mount namespace and as their own user. When such a container is restarted or replaced,
its service ends, and the children with process groups of their own stay.

An upgrade does not replace this container: it must serve the requests of all later versions.
"""

import contextlib
import logging
import os
import select
import signal
import socket
import struct
import subprocess
from pathlib import Path

from holdfast.local import image, pidfds
from holdfast.pod import protocol

AT_ONCE = 8
REQUEST_WITHIN = 10.0
_SERVICES_GROUP = 10001
_PEER = struct.Struct("3i")
_log = logging.getLogger("holdfast.pod")


def run() -> int:
    """Serve until SIGTERM or SIGINT, then end the services and wait for them."""
    signals = protocol.signal_pipe(signal.SIGCHLD)
    image.STATE_ON_HOST.unlink(missing_ok=True)
    image.STATE_ON_HOST.symlink_to(f"/proc/{os.getpid()}/root{image.STATE}")
    children = set[int]()
    with _listen(protocol.WORKLOADS) as listening:
        while True:
            children = {one for one in children if not os.waitpid(one, os.WNOHANG)[0]}
            watched = [signals, listening.fileno()] if len(children) < AT_ONCE else [signals]
            if signals not in select.select(watched, [], [])[0]:
                children.add(_fork(listening))
            elif set(os.read(signals, 64)) - {signal.SIGCHLD}:
                break
    for child in children:
        os.kill(child, signal.SIGTERM)
    for child in children:
        os.waitpid(child, 0)
    return 0


def _listen(path: Path) -> socket.socket:
    path.unlink(missing_ok=True)
    listening = socket.socket(socket.AF_UNIX)
    listening.bind(str(path))
    os.chown(path, 0, _SERVICES_GROUP)
    path.chmod(0o660)
    listening.listen(AT_ONCE)
    return listening


def _fork(listening: socket.socket) -> int:
    """A child that serves the next connection."""
    with listening.accept()[0] as connection:
        if child := os.fork():
            return child
        try:
            listening.close()
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            _serve(connection, protocol.signal_pipe())
        except (protocol.BadRequest, OSError) as error:
            _log.warning("a container's service is not started: %s", error)
        finally:
            os._exit(0)


def _serve(connection: socket.socket, signals: int) -> None:
    connection.settimeout(REQUEST_WITHIN)
    module, environment, output = protocol.receive_request(connection, services=None)
    _become_peer(connection)
    service = subprocess.Popen(
        ["python", "-m", *module.split()],
        stdin=subprocess.DEVNULL,
        stdout=output[0],
        stderr=output[1],
        env=environment | {image.OUTLIVED: "1"},
        process_group=0,
    )
    try:
        _attend(service.pid, connection, signals)
    finally:
        os.killpg(service.pid, signal.SIGKILL)  # before the wait, which frees the group's number
    connection.sendall(bytes([protocol.exit_code(service.wait())]))


def _become_peer(connection: socket.socket) -> None:
    """Take the files and the user of the process at the other end, as the kernel names it."""
    credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _PEER.size)
    pid, user, group = _PEER.unpack(credentials)
    process = Path(f"/proc/{pid}")
    groups = (process / "status").read_bytes().partition(b"\nGroups:")[2].partition(b"\n")[0]
    folder = os.readlink(process / "cwd")
    with (process / "ns/mnt").open("rb") as namespace:
        os.setns(namespace, os.CLONE_NEWNS)
    os.setgroups([int(one) for one in groups.split()])
    os.setgid(group)
    os.setuid(user)
    os.chdir(folder)


def _attend(pid: int, connection: socket.socket, signals: int) -> None:
    """Until the service has ended, or its container was killed. It is asked to end only once."""
    ended, asked = pidfds.of(pid), False
    while ended not in (ready := select.select([ended, connection.fileno(), signals], [], [])[0]):
        received = b""
        with contextlib.suppress(ConnectionError):
            received = os.read(ready[0], 64)
        if not received:
            return
        if not asked:
            os.kill(pid, signal.SIGTERM)
        asked = True
