"""Serves `holdfast doctor` and `holdfast report` on `ha.admin.inspect`.

The work is done by child processes, one of each kind at a time, so it never delays a vote.
"""

import asyncio
import contextlib
import time
from asyncio.subprocess import Process

import msgspec

from holdfast import clock
from holdfast.config import examination
from holdfast.errors import HoldfastError
from holdfast.excerpts import make_excerpt
from holdfast.failover_decider.shell import port_trials
from holdfast.failover_decider.shell.admin import MOST_PROBLEMS, Admin
from holdfast.fence_agents.check import check_devices
from holdfast.local import gatherer
from holdfast.service import Runtime
from holdfast.wire import Refused
from holdfast.wire.inspections import (
    PIECE_BYTES,
    ClockReply,
    ClockRequest,
    DeviceProblem,
    ExcerptReply,
    ExcerptRequest,
    FactsReply,
    FactsRequest,
    Inspection,
    PlaceInspection,
)

PIECE_WITHIN = 5.0
"""Seconds for which a request waits for its archive. Then the asker is told to ask again."""
KEPT_FOR = 30.0
"""Seconds for which an archive is kept after the last request for it."""
HANGS = "the last examination has not ended, as happens when a disk does not answer"


class Inspections:
    """The requests about this place. The others are those of `admin` that only read."""

    def __init__(self, runtime: Runtime, admin: Admin) -> None:
        self._rt, self._admin = runtime, admin
        self._examining: asyncio.Task[FactsReply | Refused] | None = None
        self._examiner: Process | None = None
        self._report, self._asked_at, self._fetched = "", 0.0, False
        self._excerpt: asyncio.Task[bytes | Refused] | None = None

    async def forget(self) -> None:
        """Free an archive that nobody asks for any more. Runs until cancelled."""
        while True:
            await asyncio.sleep(KEPT_FOR)
            if self._excerpt is not None and clock.monotonic() - self._asked_at > KEPT_FOR:
                self._excerpt.cancel()
                self._excerpt = None

    async def asked(self, request: Inspection) -> msgspec.Struct | None:
        """The reply; None where another decider is to answer."""
        if not isinstance(request, PlaceInspection):
            return await self._admin.asked(request)
        if request.place != self._rt.place:
            return None
        match request:
            case ClockRequest():
                ports = await port_trials.answer(self._rt, request.ports) if request.ports else None
                return ClockReply(now=time.time(), ports=ports)
            case FactsRequest():
                if self._examining is None or self._examining.done():
                    self._examining = asyncio.create_task(self._examine())
                return await asyncio.shield(self._examining)
            case ExcerptRequest():
                return await self._piece(request)

    async def _examine(self) -> FactsReply | Refused:
        if self._examiner is not None and self._examiner.returncode is None:
            return Refused(reason=HANGS)
        rt = self._rt
        plan = examination.plan(rt.cluster, rt.place, str(rt.home.state.absolute()))
        try:
            async with gatherer.started(rt.place) as running:
                self._examiner = running.process
                gathering = running.run(gatherer.STEP_WITHIN, gatherer.gather, plan)
                facts, devices = await asyncio.gather(gathering, self._devices())
        except HoldfastError as error:
            return Refused(reason=error.problem)
        return FactsReply(facts=facts, devices=devices)

    async def _devices(self) -> list[DeviceProblem]:
        if self._rt.place not in self._rt.cluster.cluster.all_voters():
            return []
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(gatherer.STEP_WITHIN):
                found = (await check_devices(self._rt.cluster)).problems
            return [
                DeviceProblem(key=one.key, problem=one.problem[:400], cure=one.cure[:400])
                for one in found[:MOST_PROBLEMS]
            ]
        return []

    async def _piece(self, request: ExcerptRequest) -> ExcerptReply | Refused:
        if request.offset and (self._excerpt is None or request.report != self._report):
            return Refused(reason="the archive was dropped before all of it was fetched")
        if self._excerpt is None or (self._fetched and request.report != self._report):
            self._report, self._fetched = request.report, False
            self._excerpt = asyncio.create_task(self._make(request.size))
        if request.report != self._report:
            return Refused(reason="another report is being made", transient=True)
        excerpt, self._asked_at = self._excerpt, clock.monotonic()
        await asyncio.wait([excerpt], timeout=PIECE_WITHIN)
        if not excerpt.done() or excerpt.cancelled():
            return Refused(reason="its archive is not ready", transient=True)
        if isinstance(made := excerpt.result(), Refused):
            self._fetched = True
            return made
        end = request.offset + PIECE_BYTES
        self._fetched = end >= len(made)
        return ExcerptReply(piece=made[request.offset : end], total=len(made))

    async def _make(self, size: int) -> bytes | Refused:
        rt = self._rt
        try:
            return await make_excerpt(rt.home.state, rt.secrets, rt.config_text, size)
        except HoldfastError as error:
            return Refused(reason=error.problem)
