"""Defines libvirt domains on this node for an operator. A domain's XML amounts to root."""

import asyncio
import tempfile
from collections import deque
from collections.abc import Callable
from pathlib import Path

from holdfast.events import Draft
from holdfast.events.fields import node_entity
from holdfast.ids import uuid7
from holdfast.kinds.base import ActionFailed
from holdfast.kinds.vm import definition, requirements
from holdfast.kinds.vm.guard import Guard
from holdfast.kinds.vm.section import VmResource
from holdfast.kinds.vm.virsh import Domain, virsh
from holdfast.wire import Acknowledged, Refused
from holdfast.wire.changes import request_event
from holdfast.wire.domains import DefineRequest, Offer

MOST_OFFERS = 8
WITHIN = 60.0
"""Seconds; libvirt first probes its emulators. The operator waits a little longer."""


class Domains:
    """Of one node."""

    def __init__(self, node: str, emit: Callable[[Draft], None]) -> None:
        self._node, self._emit = node, emit
        self._offers: deque[Offer] = deque(maxlen=MOST_OFFERS)
        self._turn = asyncio.Lock()

    async def serve(self, request: Offer | DefineRequest) -> Acknowledged | Refused:
        """Keep an offer, or define the domain of a request that the gate has verified."""
        if isinstance(request, Offer):
            self._offers.append(request)
            return Acknowledged(ok=True)
        offer = next((one for one in self._offers if one.digest == request.digest), None)
        if offer is None:
            return Refused(reason="the signed definition has not arrived", transient=True)
        self._offers.remove(offer)
        self._emit(Draft(id=uuid7(), data=request_event(request), entity=node_entity(self._node)))
        try:
            async with asyncio.timeout(WITHIN), self._turn:
                await _define(request.domain, offer.definition)
        except TimeoutError:
            return Refused(reason=f"libvirt has not answered within {WITHIN:g} s", transient=True)
        except (ActionFailed, OSError) as error:
            return Refused(reason=str(error))
        return Acknowledged(ok=True)


async def _define(name: str, xml: str) -> None:
    wanted, domain = definition.parse(xml), Domain(name)
    if wanted.findtext("name") != name or not wanted.findtext("uuid"):
        raise ActionFailed(f"the definition lacks a UUID, or the name {name!r}")
    for fault in VmResource(domain=name).faults():
        raise ActionFailed(f"{fault.problem}: {fault.cure}")
    exists, conflict = await requirements.identity(wanted)
    if conflict:
        raise ActionFailed(conflict)
    if exists and not (state := await domain.state()).off:
        raise ActionFailed(f"domain {name} is {state} on this node, so its definition stays")
    await Guard(name).install()
    with tempfile.TemporaryDirectory(prefix="holdfast-") as folder:
        await asyncio.to_thread((file := Path(folder, "domain.xml")).write_bytes, xml.encode())
        await virsh("define", "--file", str(file), within=None)
    await domain.do("autostart", "--disable")
