"""Ends the wait for a stream's answer when that stream has elected another leader.

A request that went to a lost leader is never answered. Its sender would wait for its whole
time-out, although the next attempt would succeed at once. The outcome is unknown either way.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from nats.aio.msg import Msg

from holdfast.bus.connection import Connection
from holdfast.bus.errors import BusTimeout
from holdfast.bus.subjects import LEADER_ELECTED

GRACE = 0.05
"""Seconds for an answer that is on its way. A leader also announces itself before it listens."""


class LeaderChanges:
    """The requests of one connection that wait for a stream's leader."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._waiting: dict[asyncio.Timeout, str] = {}

    async def follow(self) -> None:
        """Hear of elections from now on. Without this, or the permission, no wait is ended."""
        await self._connection.ready.wait()
        await self._connection.client.subscribe(LEADER_ELECTED, cb=self._elected)

    @asynccontextmanager
    async def same_leader(self, stream: str) -> AsyncIterator[None]:
        """Raises BusTimeout if the stream elects a leader before the block has ended."""
        try:
            async with asyncio.timeout(None) as wait:
                self._waiting[wait] = stream
                try:
                    yield
                finally:
                    del self._waiting[wait]
        except TimeoutError as error:
            raise BusTimeout(
                "another leader was elected; whether the request had its effect is unknown",
                place=f"stream {stream}",
                cure="it is repeated where that is safe",
            ) from error

    async def _elected(self, advisory: Msg) -> None:
        elected = advisory.subject.rpartition(".")[2]
        for wait, stream in self._waiting.items():
            if stream == elected and wait.when() is None:
                wait.reschedule(asyncio.get_running_loop().time() + GRACE)
