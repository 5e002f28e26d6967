"""Recovery repeats an order every few seconds. A slow one is carried out only once."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from holdfast.wire import Acknowledged, VolumeOrder

AWAITED_FOR = 10.0
"""Seconds after which recovery has long asked again, and waits for that answer instead."""


class UnderWay:
    """The orders that have no answer yet."""

    def __init__(self, obey: Callable[[VolumeOrder], Coroutine[Any, Any, Acknowledged]]) -> None:
        self._obey = obey
        self._last: dict[str, tuple[VolumeOrder, asyncio.Task[Acknowledged]]] = {}

    async def answer(self, order: VolumeOrder) -> Acknowledged | None:
        """A repetition gets the answer to the first, unless another order came between them."""
        last, work = self._last.get(order.volume, (None, None))
        if work is None or work.done() or last != order:
            work = asyncio.create_task(self._obey(order))
            self._last[order.volume] = (order, work)
        await asyncio.wait([work], timeout=AWAITED_FOR)
        return work.result() if work.done() else None
