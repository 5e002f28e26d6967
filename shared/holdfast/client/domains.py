"""Defines a libvirt domain on another node, in an operator's name."""

from secrets import token_hex

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.client.connection import Unreachable
from holdfast.errors import HoldfastError
from holdfast.kinds.vm import definition
from holdfast.wire import Acknowledged, Refused
from holdfast.wire.domains import LONGEST_DEFINITION, DefineRequest, Offer

OFFER_WITHIN, DEFINE_WITHIN = 10.0, 70.0


async def define(bus: Bus, node: str, xml: str, operator: str) -> None:
    """Guarded, and without autostart. It may be repeated. Raises HoldfastError."""
    domain = definition.parse(xml).findtext("name", "")
    place, subject = f"domain {domain} on {node}", subjects.recovery_admin(node)
    if len(xml) > LONGEST_DEFINITION:
        problem = f"its definition has more than {LONGEST_DEFINITION} characters"
        raise HoldfastError(problem, place=place, cure="shorten its <metadata> with `virsh edit`")
    offer = Offer(definition=xml, salt=token_hex(16))
    request = DefineRequest(domain=domain, digest=offer.digest, operator=operator)
    try:
        await bus.request(subject, offer, Acknowledged, timeout=OFFER_WITHIN)
        reply = await bus.request(subject, request, Acknowledged | Refused, timeout=DEFINE_WITHIN)
    except BusError as error:
        cure = f"see `holdfast status` for whether {node} is up, and try again"
        raise Unreachable(error.problem, place=place, cure=cure) from error
    if isinstance(reply, Refused):
        raise HoldfastError(reply.reason, place=place, cure="correct that, and try again")
