"""Recovery's side of a migration's tunnel: its relay, and the port that all arrivals share."""

import asyncio
import contextlib
import hashlib
import shutil
import socket
import sys
from collections import deque
from pathlib import Path
from typing import Any, ClassVar, Self

import msgspec

from holdfast.kinds.base import ActionFailed
from holdfast.kinds.vm import relay, selinux
from holdfast.kinds.vm.relay import Plan
from holdfast.local.stopping import end
from holdfast.local.unix_path import MAX_ADDRESS

SOCKETS = Path("/run/libvirt/holdfast")
START_WITHIN = 30.0
MAX_UNNAMED = 64
"""Connections to the port that have not named a move yet. The oldest makes room."""


def memory_socket(domain: str) -> Path:
    """libvirt takes one path for both nodes. Its profiles for AppArmor allow QEMU this one."""
    folder = SOCKETS / hashlib.sha256(domain.encode()).hexdigest()[:12]
    return Path(f"{folder}/m.tunnelmigrate.dest.{domain}"[:MAX_ADDRESS])


def empty_folder(folder: Path, owner: int | str = 0) -> None:
    """Make the folder of a domain's sockets anew, closed to other users. Raises OSError."""
    with contextlib.suppress(FileNotFoundError):
        shutil.rmtree(folder)
    SOCKETS.mkdir(parents=True, exist_ok=True)
    SOCKETS.chmod(0o711)
    folder.mkdir(mode=0o700)
    selinux.label_folder(folder)  # its path cannot change: the peer may run the previous release
    shutil.chown(folder, owner)


class Tunnel:
    """One end. `broken` is set, with `why`, when its relay has ended."""

    def __init__(self, plan: Plan) -> None:
        self.broken, self.why = asyncio.Event(), ""
        self._plan, self._usable = plan, asyncio.Event()
        self._port: _Port | None = None
        self._link, self._theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._link.setblocking(False)
        self._running = asyncio.create_task(self._run(), name=f"tunnel to {plan.peer}")
        self._running.add_done_callback(self._ended)

    @classmethod
    async def open(cls, plan: Plan, listen: tuple[str, int] | None = None) -> Self:
        """Returns when the source is connected, or the target listens. Raises ActionFailed."""
        self = cls(plan)
        try:
            async with asyncio.timeout(START_WITHIN):
                await self._usable.wait()
                address = await _resolve(*listen) if listen else None
            if self.broken.is_set():
                raise ActionFailed(self.why)
            if address:
                self._port = _Port.at(*address)
                self._port.add(relay.label(plan.move), self._link)
        except BaseException as error:
            await self.close()
            if isinstance(error, TimeoutError):
                raise ActionFailed(f"the tunnel did not open within {START_WITHIN:g} s") from None
            if isinstance(error, OSError) and listen:
                cure = "correct the address, or choose another `cluster.migration_port`"
                where = f"{listen[0]}:{listen[1]}"
                raise ActionFailed(f"cannot listen at {where}: {error.strerror}; {cure}") from error
            raise
        return self

    def cut(self) -> None:
        """Break it. Never waits; any thread may call it."""
        with contextlib.suppress(OSError):
            self._link.shutdown(socket.SHUT_RDWR)

    async def close(self) -> None:
        """Break it, and wait for the end of its relay."""
        await end(self._running)

    async def _run(self) -> None:
        loop = asyncio.get_running_loop()
        self._link.send(msgspec.json.encode(self._plan))
        with self._theirs:
            program = await asyncio.create_subprocess_exec(
                sys.executable, "-P", "-m", relay.__name__, stdin=self._theirs.fileno()
            )
        try:
            while said := await loop.sock_recv(self._link, relay.MAX_MESSAGE):
                if (text := said.decode(errors="replace")) not in (relay.READY, relay.CONNECTED):
                    self.why = text
                    return
                self._stop_listening()
                self._usable.set()
        finally:
            with contextlib.suppress(ProcessLookupError):
                program.kill()
            await program.wait()

    def _ended(self, running: asyncio.Task[None]) -> None:
        error = None if running.cancelled() else running.exception()
        self.why = self.why or f"the tunnel's relay has ended{f': {error}' if error else ''}"
        self._stop_listening()
        self._link.close()
        self._theirs.close()
        self.broken.set()
        self._usable.set()

    def _stop_listening(self) -> None:
        if self._port is not None:
            self._port.remove(relay.label(self._plan.move))
            self._port = None


async def _resolve(host: str, port: int) -> tuple[socket.AddressFamily, Any]:
    found = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    return found[0][0], found[0][4]


class _Port:
    """Listens while a source is awaited, and hands each connection to the relay of its move."""

    _open: ClassVar[dict[Any, _Port]] = {}

    def __init__(self, family: socket.AddressFamily, address: Any) -> None:
        self._address, self._loop = address, asyncio.get_running_loop()
        self._relays: dict[bytes, socket.socket] = {}
        self._unnamed: deque[asyncio.Task[None]] = deque()
        self._server = socket.create_server(address, family=family)
        self._server.setblocking(False)
        self._loop.add_reader(self._server, self._accept)

    @classmethod
    def at(cls, family: socket.AddressFamily, address: Any) -> _Port:
        """The one that listens there, or a new one. Raises OSError."""
        if address not in cls._open:
            cls._open[address] = cls(family, address)
        return cls._open[address]

    def add(self, label: bytes, link: socket.socket) -> None:
        """Connections with that label go to the relay behind the link."""
        self._relays[label] = link

    def remove(self, label: bytes) -> None:
        """The port closes with its last move."""
        del self._relays[label]
        if not self._relays:
            del self._open[self._address]
            self._loop.remove_reader(self._server)
            self._server.close()
            for task in self._unnamed:
                task.cancel()

    def _accept(self) -> None:
        try:
            connection = self._server.accept()[0]
        except OSError:
            return
        if len(self._unnamed) == MAX_UNNAMED:
            self._unnamed.popleft().cancel()
        self._unnamed.append(task := asyncio.create_task(self._hand_over(connection)))
        task.add_done_callback(lambda _: connection.close())

    async def _hand_over(self, connection: socket.socket) -> None:
        connection.setblocking(False)
        label, size = b"", len(relay.label(""))
        with contextlib.suppress(OSError, KeyError):
            async with asyncio.timeout(relay.SILENCE):
                while len(label) < size:
                    if not (more := await self._loop.sock_recv(connection, size - len(label))):
                        return
                    label += more
            socket.send_fds(self._relays[label], [b"c"], [connection.fileno()])
