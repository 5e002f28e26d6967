"""The NBD listener of a member, open while the member is the primary or has a waiting export."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from holdfast.storage_replication.data_path.admission import Admission
from holdfast.storage_replication.interfaces import Volume
from holdfast.storage_replication.nbd.options import Export
from holdfast.storage_replication.nbd.server import Server


async def listen_tcp(server: Server, address: tuple[str, int], tls: Admission | None) -> int:
    """Take clients on TCP, with TLS only the admitted ones; the port. Raises CannotListen."""
    if tls is None:
        return await server.listen_tcp(*address, None)
    return await server.listen_tcp(*address, tls.serving, tls.client)


class NbdListener:
    """Closed until `open`."""

    def __init__(
        self,
        name: str,
        unix: Path | None,
        tcp: tuple[str, int] | None,
        tls: Admission | None,
    ) -> None:
        self._name, self._unix, self._tcp, self._tls = name, unix, tcp, tls
        self._server: Server | None = None
        self.port = 0
        """For TCP clients; 0: there is none."""

    @property
    def clients(self) -> int:
        """How many are connected."""
        return self._server.connections if self._server is not None else 0

    async def open(self, volume: Volume, private: Path | None = None) -> None:
        """With `private`, only at that socket. Raises CannotListen; `cut` comes next then."""
        if await self.open_unix(volume, private) and private is None:
            await self.open_tcp()

    async def open_unix(self, volume: Volume, private: Path | None = None) -> bool:
        """As `open`, without TCP; False if it was cut meanwhile."""
        server = self._server = Server(Export(name=self._name, size=volume.size), volume)
        if (unix := private or self._unix) is not None:
            with self._unless_cut(server):
                server.listen_fuse(unix)
                await server.listen_unix(unix)
        return self._server is server

    async def open_tcp(self) -> None:
        """The rest of `open`, after `open_unix`."""
        if (server := self._server) is not None and self._tcp is not None:
            with self._unless_cut(server):
                self.port = await listen_tcp(server, self._tcp, self._tls)

    @contextmanager
    def _unless_cut(self, server: Server) -> Iterator[None]:
        try:
            yield
        finally:
            if self._server is not server:
                server.abort()

    def resize(self, size: int) -> None:
        """The volume has grown."""
        if self._server is not None:
            self._server.resize(size)

    def cut(self) -> None:
        """Everybody is disconnected now, unanswered: they may come back and repeat."""
        if self._server is not None:
            self._server.abort()
            self._closed()

    async def close(self, deadline: float) -> None:
        """Answer what is in flight, for up to `deadline` seconds."""
        if self._server is not None:
            await self._server.close(deadline)
            self._closed()

    def _closed(self) -> None:
        self._server, self.port = None, 0
