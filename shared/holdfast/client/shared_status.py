"""Asks the leader for its status once for all who wait for one on the same connection.

The leader builds the whole status for each question, and a drain follows many groups at a time.
"""

import asyncio
import contextlib
import math
from collections.abc import Iterator

from holdfast.bus.bus import Bus, BusError
from holdfast.client.connection import asking_subject
from holdfast.clock import monotonic
from holdfast.wire import StatusReply, StatusRequest

GAP_PER_READER, LONGEST_GAP = 0.01, 0.15
"""Seconds between two questions, for each reader beyond the first."""


class SharedStatus:
    """Of one connection, for as long as it has readers."""

    def __init__(self, bus: Bus, request: StatusRequest) -> None:
        self._bus, self._request = bus, request
        self.readers = 0
        self._asking = asyncio.Lock()
        self._asked_at = -math.inf
        self._answer: StatusReply | BusError

    async def read(self, timeout: float) -> StatusReply:
        """The answer to a question that was sent after this call began. Raises BusError."""
        began = monotonic()
        async with self._asking:
            if self._asked_at <= began:
                gap = min(LONGEST_GAP, GAP_PER_READER * (self.readers - 1))
                await asyncio.sleep(max(0.0, self._asked_at + gap - monotonic()))
                asked_at, subject = monotonic(), asking_subject(self._bus)
                try:
                    self._answer = await self._bus.request(
                        subject, self._request, StatusReply, timeout=timeout
                    )
                except BusError as error:
                    self._answer = error
                self._asked_at = asked_at
            if isinstance(self._answer, BusError):
                raise self._answer
            return self._answer


_in_use: dict[tuple[int, bool], SharedStatus] = {}


@contextlib.contextmanager
def shared_status(bus: Bus, *, brief: bool = False) -> Iterator[SharedStatus]:
    """Be one of the readers on this connection."""
    shared = _in_use.setdefault((id(bus), brief), SharedStatus(bus, StatusRequest(brief=brief)))
    shared.readers += 1
    try:
        yield shared
    finally:
        shared.readers -= 1
        if not shared.readers:
            del _in_use[id(bus), brief]
