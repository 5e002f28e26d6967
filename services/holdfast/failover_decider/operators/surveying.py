"""Passing an operator's survey on to recovery on the nodes. The core has no part in it."""

import asyncio

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.failover_decider.state import State
from holdfast.wire.surveys import Proposal, Survey, Surveyed, SurveyReply, SurveyRequest

ANSWER_WITHIN = 45.0
SILENT = "its recovery does not answer: is it up, and of this version? See `holdfast status`"


async def survey(bus: Bus, state: State, request: SurveyRequest) -> SurveyReply:
    """A node that does not answer counts as unable: the service may run there."""
    found = await asyncio.gather(*(_ask(bus, state, n, request.proposal) for n in request.nodes))
    return SurveyReply(nodes=dict(zip(request.nodes, found, strict=True)))


async def _ask(bus: Bus, state: State, node: str, proposal: Proposal) -> Surveyed:
    view = state.nodes.get(node)
    if view is None or view.boot is None:
        return Surveyed(unable=SILENT)
    subject, asked = subjects.command(node, "recovery"), Survey(proposal=proposal, boot=view.boot)
    try:
        return await bus.request(subject, asked, Surveyed, timeout=ANSWER_WITHIN)
    except BusError:
        return Surveyed(unable=SILENT)
