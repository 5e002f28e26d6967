"""Listens for NBD clients of one volume, on a unix socket and on TCP with mutual TLS."""

import asyncio
import errno
import logging
import os
import socket
import ssl
from collections.abc import Callable
from pathlib import Path

from msgspec.structs import replace

from holdfast.errors import HoldfastError
from holdfast.local import unix_path
from holdfast.nbd_protocol import FUSE_SOCKET, MAX_STRING
from holdfast.storage_replication.interfaces import Volume
from holdfast.storage_replication.nbd import fuse
from holdfast.storage_replication.nbd.connection import Admits, Connection
from holdfast.storage_replication.nbd.options import Export

MAX_CONNECTIONS = 64
_log = logging.getLogger("holdfast.nbd")
BACKLOG = 64


class ConnectionSlots:
    """Up to MAX_CONNECTIONS; one more takes the place of whoever has negotiated longest.

    So strangers, who never get beyond that, keep nobody away: neither from here, nor, since each
    listener has its own, from the socket of the node's own workload. Only clients that are served
    can fill it: then one more is closed at once.
    """

    def __init__(self, emptied: Callable[[], None]) -> None:
        self._emptied = emptied
        self._connections: dict[Connection, None] = {}
        self._shut = False

    def __len__(self) -> int:
        return len(self._connections)

    @property
    def connections(self) -> list[Connection]:
        """In the order of arrival."""
        return list(self._connections)

    def shut(self) -> None:
        """Nobody new."""
        self._shut = True

    def opened(self, connection: Connection) -> bool:
        """Called by a new connection: whether it may stay."""
        if self._shut:
            return False
        if len(self) >= MAX_CONNECTIONS:
            oldest = next((one for one in self._connections if not one.served), None)
            if oldest is None:
                _log.warning("a client was refused: there are %d", len(self))
                return False
            _log.warning("of %d clients the one that negotiated longest is cut off", len(self))
            del self._connections[oldest]
            oldest.abort()
        self._connections[connection] = None
        return True

    def closed(self, connection: Connection) -> None:
        """Called by a connection that is gone, perhaps for want of room."""
        self._connections.pop(connection, None)
        if not self._connections:
            self._emptied()


class CannotListen(HoldfastError):
    """An address or socket path cannot be used."""


class Server:
    """One volume, for as many clients as its listeners have room for."""

    def __init__(self, export: Export, volume: Volume) -> None:
        self._export, self._volume = replace(export), volume
        self._listening: list[asyncio.Server] = []
        self._rooms: list[ConnectionSlots] = []
        self._bound: list[Path] = []
        self._none_left = asyncio.Event()
        self._fuse_socket: socket.socket | None = None
        self._files: list[fuse.FuseFile] = []

    @property
    def connections(self) -> int:
        """How many clients there are."""
        return sum(len(room) for room in self._rooms) + len(self._files)

    async def listen_unix(self, path: Path) -> None:
        """Take clients at `path`, which only this user may use. Raises CannotListen.

        A socket that nobody listens at is replaced. It is removed when the server closes.
        """
        sock = unix_socket(path)
        self._bound.append(path)
        room = self._room()
        loop = asyncio.get_running_loop()
        server = await loop.create_unix_server(
            lambda: Connection(self._export, self._volume, room, None), sock=sock, backlog=BACKLOG
        )
        self._listening.append(server)

    def listen_fuse(self, path: Path) -> None:
        """Take FUSE mounts beside the socket at `path`. Without that, clients use nbdfuse."""
        beside = path.with_name(path.name + FUSE_SOCKET)
        try:
            sock = self._fuse_socket = unix_socket(beside, socket.SOCK_DGRAM)
        except CannotListen as error:
            _log.warning("%s: %s", beside, error.problem)
            return
        self._bound.append(beside)
        sock.setblocking(False)
        asyncio.get_running_loop().add_reader(sock.fileno(), self._take_mount, sock)

    def _take_mount(self, sock: socket.socket) -> None:
        try:
            name, fds, _, _ = socket.recv_fds(sock, MAX_STRING, 1)
        except OSError:
            return
        export = self._export
        for fd in fds:
            os.set_inheritable(fd, False)
            room = len(self._files) < MAX_CONNECTIONS
            if room and export.is_called(name) and os.fstat(fd).st_rdev == fuse.DEVICE:
                size = export.shown_as(name).size
                self._files.append(fuse.FuseFile(fd, export, self._volume, size, self._emptied))
            else:
                os.close(fd)

    async def listen_tcp(
        self, host: str, port: int, tls: ssl.SSLContext | None, admits: Admits | None = None
    ) -> int:
        """Take clients at an address, with TLS if given; the port. Raises CannotListen."""
        loop, room = asyncio.get_running_loop(), self._room()
        try:
            server = await loop.create_server(
                lambda: Connection(self._export, self._volume, room, tls, admits),
                host,
                port,
                backlog=BACKLOG,
                reuse_address=True,
            )
        except OSError as error:
            raise CannotListen(
                f"cannot listen: {error.strerror}",
                place=f"{host}:{port}",
                cure="stop what listens there, or give an address of this machine and a free port",
            ) from error
        self._listening.append(server)
        return int(server.sockets[0].getsockname()[1])

    async def close(self, deadline: float) -> None:
        """Take nobody new, answer what is in flight for up to `deadline` seconds, then close."""
        self._stop_listening()
        for room in self._rooms:
            for connection in room.connections:
                connection.end()
        for file in self._files:
            file.end()
        self._none_left.clear()
        self._emptied()
        try:
            async with asyncio.timeout(deadline):
                await self._none_left.wait()
        except TimeoutError:
            _log.warning("%d clients had to be cut off", self.connections)
            self.abort()

    def abort(self) -> None:
        """Take nobody new, and cut off whoever is there, unanswered."""
        self._stop_listening()
        for room in self._rooms:
            for connection in room.connections:
                connection.abort()
        for file in self._files:
            file.abort()

    def resize(self, size: int) -> None:
        """Whoever connects from now on is told this size; whoever is connected may use it."""
        self._export.size = size

    def _stop_listening(self) -> None:
        for room in self._rooms:
            room.shut()
        for server in self._listening:
            server.close()
        if (sock := self._fuse_socket) is not None and sock.fileno() >= 0:
            asyncio.get_running_loop().remove_reader(sock.fileno())
            sock.close()
        while self._bound:
            self._bound.pop().unlink(missing_ok=True)

    def _room(self) -> ConnectionSlots:
        room = ConnectionSlots(self._emptied)
        self._rooms.append(room)
        return room

    def _emptied(self) -> None:
        self._files = [file for file in self._files if file.open]
        if not self.connections:
            self._none_left.set()


def unix_socket(path: Path, type: int = socket.SOCK_STREAM) -> socket.socket:
    """Bound at `path`, for this user only; one that nobody listens at is replaced.

    Raises CannotListen.
    """
    sock = socket.socket(socket.AF_UNIX, type)
    try:
        _clear(path, type)
        umask = os.umask(0o177)
        try:
            with unix_path.address(path) as short:
                sock.bind(short)
        finally:
            os.umask(umask)
    except OSError as error:
        sock.close()
        raise CannotListen(
            f"cannot listen: {error.strerror or error}",
            place=str(path),
            cure="the folder must exist, and the path must be free or an unused socket",
        ) from error
    return sock


def _clear(path: Path, type: int) -> None:
    """Remove the socket of a server that died. Raises OSError if one listens there, or if it is
    anything else: to `connect` a file, the volume's own perhaps, is the same as such a socket."""
    with socket.socket(socket.AF_UNIX, type) as probe:
        probe.setblocking(False)
        try:
            with unix_path.address(path) as short:
                probe.connect(short)
        except FileNotFoundError:
            return
        except ConnectionRefusedError:
            if not path.is_socket():
                raise OSError(errno.EEXIST, "the path exists and is not a socket") from None
            path.unlink()
            return
        except BlockingIOError:
            pass
    raise OSError(errno.EADDRINUSE, "another process listens there")
