"""Takes new keys and layouts for a light witness from the bus, and reports what it has.

A sealed bundle comes first, and an operator's signed request then names its digest. So the record
has the request and its proof, but not the bundle.
"""

import asyncio
import contextlib
import hashlib
import sys
import time

import msgspec

from holdfast.config.light_witness import PROGRAM, LightWitness
from holdfast.events.fields import service_entity
from holdfast.local import programs
from holdfast.outbox.spool import SpoolError
from holdfast.service import Runtime
from holdfast.structs import replace
from holdfast.wire.changes import request_event
from holdfast.wire.configurations import INSTALLED, Installed, PlaceReply, PlaceRequest

INSTALL_WITHIN = 14.0
"""Seconds; less than the sender waits."""


class Bundles:
    """The bundles of one decider's place."""

    def __init__(self, runtime: Runtime) -> None:
        self._rt, self._offered = runtime, b""

    async def answer(self, request: PlaceRequest, reply: PlaceReply) -> PlaceReply:
        """Carry out this part of the request, and add its outcome to the reply."""
        if LightWitness.of(self._rt.cluster, self._rt.place) is None:
            return reply
        self._offered = request.bundle or self._offered
        if request.install and (problem := await self._install(request)):
            reply = replace(reply, problems=[*reply.problems, problem[:900]])
        with contextlib.suppress(OSError, msgspec.DecodeError):
            raw = await asyncio.to_thread((self._rt.home.state / INSTALLED).read_bytes)
            report = replace(msgspec.json.decode(raw, type=Installed), now=time.time())
            reply = replace(reply, installed=report)
        return reply

    async def _install(self, request: PlaceRequest) -> str:
        rt, sealed = self._rt, self._offered
        if hashlib.sha256(sealed).hexdigest() != request.install:
            return "the bundle has not arrived"
        with contextlib.suppress(SpoolError):  # a revocation counts for more than its record
            rt.emit(request_event(request), entity=service_entity(rt.place, rt.service))
        command = [sys.executable, "-m", PROGRAM, "unseal", "--folder", str(rt.home.state.parent)]
        ended = await programs.run(command, INSTALL_WITHIN, given=sealed)
        return "" if ended.ok else ended.text.strip() or ended.how
