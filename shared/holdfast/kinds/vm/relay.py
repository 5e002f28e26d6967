"""The program at each end of a migration's tunnel: it joins Unix sockets to mutual TLS.

It is a process of its own, so that a guest's memory never passes through recovery. Its standard
input is a socket, on which it gets its `Plan` and, on the target, the connections to the port. It
tells its progress there, and ends when that socket closes.

The source opens one connection for each channel. Each begins with `label(move)` in the clear, by
which the target's recovery finds the relay; then comes TLS, and in it the move and the channel.
"""

import asyncio
import contextlib
import hashlib
import logging
import os
import socket
import sys
from asyncio import StreamReader, StreamWriter
from collections.abc import Coroutine
from pathlib import Path
from typing import Any, NoReturn

import msgspec
import uvloop

from holdfast.bus.certificates import RenewedContext
from holdfast.errors import HoldfastError
from holdfast.keys import pins
from holdfast.kinds.vm import selinux
from holdfast.local.tls import common_name
from holdfast.parsing.text import printable

PULSE, LIBVIRT, MEMORY = CHANNELS = ("pulse", "libvirt", "memory")
READY, CONNECTED = "ready", "connected"
"""What a relay tells: the target's takes connections; all channels are open. Any other message is
the reason for its end."""
BEAT, SILENCE = 1.0, 5.0
MAX_HANDSHAKES = 16
MAX_MESSAGE = 8192
CHUNK = 256 * 1024
_ADMITTED = b"admitted\n"
_Stream = tuple[StreamReader, StreamWriter]
_log = logging.getLogger("holdfast.recovery")


class Plan(msgspec.Struct, frozen=True, kw_only=True):
    """One end of one migration."""

    move: str
    peer: str
    secrets: str
    sockets: dict[str, str]
    """By channel. The source's relay listens at them, and the target's connects to them."""
    target: tuple[str, int] | None = None
    """Where the source's relay connects; None on the target."""


class _Broken(Exception):
    """Ends the tunnel. Its text is the reason, for people."""


class _Refused(Exception):
    """The other end of one connection is not the peer of this move."""


def label(move: str) -> bytes:
    """Names a move in the clear, without disclosing its id."""
    return hashlib.sha256(move.encode()).digest()


class _Relay:
    """`link` leads to recovery."""

    def __init__(self, plan: Plan, link: socket.socket) -> None:
        self._plan, self._link = plan, link
        secrets = Path(plan.secrets)
        self._tls = RenewedContext.of(secrets, kind="server", server_side=plan.target is None)
        self._pins = pins.Current(secrets)
        self._channels: dict[str, _Stream] = {}
        self._certificates: set[bytes] = set()
        self._tasks: set[asyncio.Task[None]] = set()
        self._servers: list[asyncio.Server] = []
        self._handshakes = 0
        self._why: asyncio.Future[str] = asyncio.get_running_loop().create_future()

    async def run(self) -> NoReturn:
        """Until the tunnel breaks. The end of the process closes every connection."""
        asyncio.get_running_loop().add_reader(self._link, self._from_recovery)
        if self._plan.target is None:
            self._link.send(READY.encode())
        else:
            self._spawn(self._dial(*self._plan.target))
        why = await self._why
        # The peer is told first, because recovery kills this process at the message.
        if PULSE in self._channels and not self._channels[PULSE][1].is_closing():
            self._channels[PULSE][1].write(f"{why}\n".encode())
            await asyncio.sleep(0)  # uvloop writes at the end of its round
        with contextlib.suppress(OSError):
            self._link.send(why.encode()[:MAX_MESSAGE])
        os._exit(0)

    def _from_recovery(self) -> None:
        try:
            message, descriptors, _, _ = socket.recv_fds(self._link, 1, 1)
        except OSError:
            message = b""
        if not message:
            os._exit(0)
        for descriptor in descriptors:
            if self._handshakes < MAX_HANDSHAKES:
                self._handshakes += 1
                self._spawn(self._admit(socket.socket(fileno=descriptor)))
            else:
                os.close(descriptor)

    async def _dial(self, host: str, port: int) -> None:
        peer = self._plan.peer
        for channel in CHANNELS:
            try:
                async with asyncio.timeout(SILENCE):
                    reader, writer = await asyncio.open_connection(host, port, limit=CHUNK)
                    writer.write(label(self._plan.move))
                    await writer.start_tls(self._tls, server_hostname=peer)
                    self._check_peer(writer)
                    writer.write(self._greeting(channel))
                    if await reader.readline() != _ADMITTED:
                        raise ConnectionResetError
            except ConnectionResetError, BrokenPipeError:
                cure = "see the log of its recovery"
                raise _Broken(f"{peer} does not admit this migration: {cure}") from None
            except (OSError, _Refused) as error:
                why = str(error) or f"no answer within {SILENCE:g} s"
                cure = "see its recovery, and that firewalls let `cluster.migration_port` through"
                raise _Broken(f"no tunnel to {peer} at {host}:{port} ({why}): {cure}") from None
            self._open(channel, (reader, writer))
        await self._listen(LIBVIRT)
        selinux.label_new_sockets()  # libvirt connects to the next one with the guest's label
        await self._listen(MEMORY)
        self._link.send(CONNECTED.encode())

    async def _listen(self, channel: str) -> None:
        def join(*local: Any) -> None:
            server.close()
            self._spawn(_pump(local[0], self._channels[channel][1]))
            self._spawn(_pump(self._channels[channel][0], local[1]))

        server = await asyncio.start_unix_server(join, self._plan.sockets[channel], limit=CHUNK)
        self._servers.append(server)

    async def _admit(self, connection: socket.socket) -> None:
        """Whoever is refused changes nothing: the source may still come."""
        loop, reader = asyncio.get_running_loop(), StreamReader(CHUNK)
        protocol, writer = asyncio.StreamReaderProtocol(reader), None
        try:
            async with asyncio.timeout(SILENCE):
                transport, _ = await loop.connect_accepted_socket(
                    lambda: protocol, connection, ssl=self._tls
                )
                writer = StreamWriter(transport, protocol, reader, loop)
                self._check_peer(writer)
                greeting = await reader.readline()
            awaited = {self._greeting(one): one for one in CHANNELS if one not in self._channels}
            if greeting not in awaited:
                raise _Refused("it names another move, or a channel that is open")
        except (OSError, ValueError, _Refused) as error:
            _log.warning("a connection for a migration is refused: %s", printable(repr(error)))
            if writer is not None:
                writer.transport.abort()
            return
        finally:
            self._handshakes -= 1
        writer.write(_ADMITTED)
        self._open(channel := awaited[greeting], (reader, writer))
        if len(self._channels) == len(CHANNELS):
            self._link.send(CONNECTED.encode())
        if channel != PULSE:
            self._spawn(self._deliver(channel, reader, writer))

    async def _deliver(self, channel: str, reader: StreamReader, writer: StreamWriter) -> None:
        """The source speaks first, and QEMU's socket exists only by then."""
        with contextlib.suppress(OSError):
            if first := await reader.read(CHUNK):
                local = await self._connect(self._plan.sockets[channel])
                local[1].write(first)
                self._spawn(_pump(reader, local[1]))
                self._spawn(_pump(local[0], writer))

    async def _connect(self, path: str) -> _Stream:
        try:
            # Not through a link: QEMU's user owns the folder of the memory's socket.
            descriptor = os.open(path, os.O_PATH | os.O_NOFOLLOW)
            return await asyncio.open_unix_connection(f"/proc/self/fd/{descriptor}", limit=CHUNK)
        except OSError as error:
            raise _Broken(f"{path}: {error.strerror}; see libvirt's log") from None

    def _greeting(self, channel: str) -> bytes:
        return f"{self._plan.move} {channel}\n".encode()

    def _check_peer(self, writer: StreamWriter) -> None:
        tls = writer.get_extra_info("ssl_object")
        if tls is None:
            raise ConnectionResetError
        if (name := common_name(tls)) != self._plan.peer:
            raise _Refused(f"its certificate is that of {name}")
        if not self._pins.counts(name, tls.getpeercert(True)):
            raise _Refused(f"its certificate is not in {pins.FILE}")
        self._certificates.add(tls.getpeercert(True))

    def _open(self, channel: str, stream: _Stream) -> None:
        self._channels[channel] = stream
        if channel == PULSE:
            self._spawn(self._beat(stream[1]))
            self._spawn(self._hear(stream[0]))

    async def _beat(self, writer: StreamWriter) -> None:
        peer = self._plan.peer
        while all(self._pins.counts(peer, one) for one in self._certificates):
            writer.write(b"\n")
            await asyncio.sleep(BEAT)
        raise _Broken(f"the certificate of {peer} is not in {pins.FILE} any more")

    async def _hear(self, reader: StreamReader) -> None:
        peer, line = self._plan.peer, b"\n"
        try:
            while line == b"\n":
                async with asyncio.timeout(SILENCE):
                    line = await reader.readline()
        except TimeoutError:
            raise _Broken(f"{peer} was silent for {SILENCE:g} s: see the network") from None
        except OSError, ValueError:
            line = b""
        said = printable(line.decode(errors="replace"))
        raise _Broken(f"on {peer}, {said}" if said else f"{peer} has closed the tunnel")

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        def ended(task: asyncio.Task[None]) -> None:
            self._tasks.discard(task)
            if (error := task.exception()) is not None and not self._why.done():
                known = isinstance(error, _Broken)
                self._why.set_result(str(error) if known else f"the tunnel has failed: {error!r}")

        self._tasks.add(task := asyncio.create_task(work))
        task.add_done_callback(ended)


async def _pump(reader: StreamReader, writer: StreamWriter) -> None:
    """libvirt and QEMU judge what an end of their connections means."""
    with contextlib.suppress(OSError), contextlib.closing(writer):
        while (data := await reader.read(CHUNK)) and not writer.is_closing():
            writer.write(data)
            await writer.drain()


async def _main() -> None:
    link = socket.socket(fileno=sys.stdin.fileno())
    if plan := link.recv(MAX_MESSAGE):
        try:
            relay = _Relay(msgspec.json.decode(plan, type=Plan), link)
        except (OSError, HoldfastError) as error:
            link.send(f"this node's certificates cannot be used: {error}".encode())
        else:
            await relay.run()


if __name__ == "__main__":
    uvloop.run(_main())
