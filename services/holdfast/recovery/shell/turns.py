"""Bounds how much work recovery begins at once."""

import asyncio
import contextlib
from collections.abc import AsyncIterator

MOST_TURNS = 8
TURN_PAUSES, TURN_PAUSE = 4, 0.025


class Turns:
    """Spreads the starts of a node over time: dozens at once would leave the lease unrenewed.

    A turn ends with its start, or after a few short pauses, so a start that waits or hangs holds up
    no other. Pauses last longer while the event loop lags, and then fewer starts begin.
    """

    def __init__(self, most: int = MOST_TURNS, pause: float = TURN_PAUSE) -> None:
        self._free, self._pause = asyncio.Semaphore(most), pause

    @contextlib.asynccontextmanager
    async def taken(self) -> AsyncIterator[None]:
        """Wait for a turn, in the order of arrival."""
        await self._free.acquire()
        turn = asyncio.create_task(self._last(), name="turn")
        turn.add_done_callback(lambda _: self._free.release())
        try:
            yield
        finally:
            turn.cancel()

    async def _last(self) -> None:
        for _ in range(TURN_PAUSES):
            await asyncio.sleep(self._pause)
