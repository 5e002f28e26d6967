"""Asks the nodes, through the leader, about a service that is to be protected."""

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.client.connection import Unreachable
from holdfast.console.protect import preflight
from holdfast.console.protect.draft import Found, local_checks
from holdfast.kinds.address.section import AddressResource
from holdfast.wire.surveys import MOST, Proposal, SurveyReply, SurveyRequest

SURVEY_WITHIN = 50.0


async def survey(
    bus: Bus, found: Found, address: AddressResource | None, nodes: list[str]
) -> preflight.Answers:
    """What each node says of the service. Raises Unreachable."""
    return await ask(bus, proposal_of(found, address), nodes)


def proposal_of(found: Found, address: AddressResource | None) -> Proposal:
    """Return what the nodes are asked about a service."""
    return Proposal(
        service=found.service,
        address=address and address.unrouted(),  # a node runs no command that is not signed
        ports=sorted({one.port for one in local_checks(found.listeners)})[:MOST],
        paths=[*found.written, *found.read][:MOST],
    )


async def ask(bus: Bus, proposal: Proposal, nodes: list[str]) -> preflight.Answers:
    """What each node says of a proposal. Raises Unreachable."""
    subject, request = subjects.admin("decider"), SurveyRequest(proposal=proposal, nodes=nodes)
    try:
        return (await bus.request(subject, request, SurveyReply, timeout=SURVEY_WITHIN)).nodes
    except BusError as error:
        cure = "check `holdfast status` for a leader"
        raise Unreachable(error.problem, place=error.place, cure=cure) from error
