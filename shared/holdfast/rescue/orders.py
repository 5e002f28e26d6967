"""Recovery's orders for volumes during a rescue, over a socket instead of the bus."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from pathlib import Path

import msgspec

from holdfast.bus.errors import BusUnavailable
from holdfast.local.unix_path import address
from holdfast.wire import Acknowledged, VolumeOrder

SOCKET = "storage_replication/rescue.sock"
ORDER_WITHIN = 5.0


class StorageSocket:
    """Recovery's end. `state` is the place's state folder."""

    def __init__(self, state: Path) -> None:
        self._path = state / SOCKET

    async def request(
        self, subject: str, message: VolumeOrder, reply: type[Acknowledged], *, timeout: float
    ) -> Acknowledged:
        """As `Bus.request`. Raises BusUnavailable."""
        try:
            async with asyncio.timeout(timeout):
                with address(self._path) as name:
                    reader, writer = await asyncio.open_unix_connection(name)
                with contextlib.closing(writer):
                    writer.write(msgspec.json.encode(message) + b"\n")
                    return msgspec.json.decode(await reader.readline(), type=reply)
        except (OSError, ValueError) as error:
            problem, cure = str(error) or "it is still at work", "see storage_replication's log"
            raise BusUnavailable(problem, place=str(self._path), cure=cure) from error


async def serve(state: Path, obey: Callable[[VolumeOrder], Awaitable[Acknowledged | None]]) -> None:
    """The storage service's end, until cancelled. Without a reply, recovery asks again."""

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer):
            line = await asyncio.wait_for(reader.readline(), ORDER_WITHIN)
            if reply := await obey(msgspec.json.decode(line, type=VolumeOrder)):
                writer.write(msgspec.json.encode(reply) + b"\n")

    with address(state / SOCKET) as name:
        server = await asyncio.start_unix_server(answer, name, start_serving=False)
    (state / SOCKET).chmod(0o600)
    await server.serve_forever()
