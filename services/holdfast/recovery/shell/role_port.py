"""Keeps the process that answers load balancers running, and tells it how the groups stand."""

import asyncio
import contextlib
import logging
import os
import socket
import subprocess
from collections.abc import Callable
from pathlib import Path

import msgspec

from holdfast.local import ticks, unix_path
from holdfast.recovery.shell import role_endpoint
from holdfast.recovery.shell.role_endpoint import TOLD_EVERY, Standing
from holdfast.workloads import outliving

SOCKET = "roles.sock"
AGAIN_AFTER = 5.0
_log = logging.getLogger("holdfast.recovery")


class RolePort:
    """Recovery's side of `cluster.group_port`. It takes over the process of an earlier run."""

    def __init__(self, folder: Path, standing: Callable[[], Standing]) -> None:
        self._folder, self._standing = folder, standing
        self._started: subprocess.Popen[bytes] | None = None

    def tell(self) -> bool:
        """Send the present standing without waiting. Returns False if no process takes it."""
        try:
            with _datagrams() as link, unix_path.address(self._folder / SOCKET) as name:
                link.sendto(msgspec.json.encode(self._standing()), name)
        except ConnectionRefusedError, FileNotFoundError:
            return False
        except OSError as error:
            _log.debug("the next message to the port of load balancers must do: %r", error)
        return True

    async def run(self) -> None:
        """Tell it again and again until cancelled. Nothing else waits for a port that is taken."""
        logged, loop, next_start = False, asyncio.get_running_loop(), 0.0
        while True:
            if not self.tell() and loop.time() >= next_start:
                next_start, standing = loop.time() + AGAIN_AFTER, self._standing()
                try:
                    await asyncio.to_thread(self._start, standing)
                    self.tell()
                    logged = False
                except OSError as error:
                    _log.log(
                        logging.DEBUG if logged else logging.ERROR,
                        "load balancers get no answer at port %d: %s. Cure: stop what listens "
                        "there, or choose another `cluster.group_port`",
                        standing.port,
                        error,
                    )
                    logged = True
            await asyncio.sleep(ticks.until(TOLD_EVERY))

    def _start(self, standing: Standing) -> None:
        """Open the sockets here, where an error can be logged, and hand them to a new process."""
        if self._started is not None and (code := self._started.poll()):
            _log.error("the process that answers load balancers has ended with code %d", code)
        self._started = None
        found = {
            (family, address)
            for host in standing.addresses
            for family, _, _, _, address in socket.getaddrinfo(
                host, standing.port, type=socket.SOCK_STREAM
            )
        }
        with contextlib.ExitStack() as stack:
            listeners = [
                stack.enter_context(socket.create_server(address, family=family))
                for family, address in found
            ]
            told = stack.enter_context(_datagrams())
            os.fchmod(told.fileno(), 0o600)
            (self._folder / SOCKET).unlink(missing_ok=True)
            with unix_path.address(self._folder / SOCKET) as name:
                told.bind(name)
            label = f"{self._folder.absolute()}/"
            descriptors = [opened.fileno() for opened in (told, *listeners)]
            self._started = outliving.start(
                ["-P", "-m", role_endpoint.__name__, label, *map(str, descriptors)],
                folder=self._folder,
                name="roles",
                environment=os.environ,
                descriptors=descriptors,
            )


def _datagrams() -> socket.socket:
    return socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
