"""The address of `holdfast protect` in a cloud: `--routed-by`, and the refusal of a bare one."""

import shlex
from contextlib import suppress

from msgspec import UNSET

from holdfast.errors import HoldfastError
from holdfast.kinds.address import network, route_command, routing
from holdfast.kinds.address.routing import Holder
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.base import Unable
from holdfast.local import cloud, netlink

ARP = "arp"
"""The value of `--routed-by` for a network in a cloud in which ARP does move an address."""
START_TIMEOUT = 40.0
_SHIPPED = {cloud.AWS: routing.AWS_ROUTE, cloud.HETZNER: routing.HETZNER}


def address_of(address: str | None, routed_by: str | None) -> AddressResource | None:
    """Return the resource for the options `--address` and `--routed-by`. Raises HoldfastError."""
    if address is None:
        if routed_by is not None:
            raise HoldfastError("it needs an address", place="--routed-by", cure="add --address")
        return None
    resource = AddressResource(address=address.strip())
    if routed_by not in (None, ARP):
        words = _words(routed_by)
        resource = AddressResource(
            address=resource.address, routed_by=words, start_timeout=START_TIMEOUT
        )
    if fault := next(resource.faults(), None):
        place = "--routed-by" if fault.key == "routed_by" else f"--address {address}"
        raise HoldfastError(fault.problem, place=place, cure=fault.cure)
    if routed_by is None:
        _refuse_in_a_cloud(resource)
    return resource


async def refusals(address: AddressResource | None, node: str) -> list[str]:
    """Return why this host, which is `node`, could not have the provider route the address."""
    if address is None or address.routed_by is UNSET:
        return []
    try:
        holder, who = await route_command.check(address.routed_by, address.ip, node)
    except route_command.NoAnswer as error:
        return [f"{node}: the provider cannot be asked for {address.ip}: {error}"]
    if holder is not Holder.ELSEWHERE:
        return []
    return [
        f"the provider routes {address.ip} to {who or 'another machine'}: choose a free address, "
        "or release this one at the provider"
    ]


def _words(routed_by: str) -> list[str]:
    with suppress(ValueError):
        if words := shlex.split(routed_by):
            return words
    cure = f'write it like "{routing.example(routing.AWS_ROUTE)}"'
    raise HoldfastError("not a command", place="--routed-by", cure=cure)


def _refuse_in_a_cloud(resource: AddressResource) -> None:
    if not (name := cloud.name()):
        return
    with suppress(Unable, netlink.Interrupted):
        assigned = network.assigned(resource.address)
        link, _ = network.choose(netlink.links(), assigned, resource.address, None)
        if not cloud.is_card(link.name):  # the operator's own overlay carries ARP
            return
    command = routing.example(_SHIPPED[name]) if name in _SHIPPED else "/your/program"
    raise HoldfastError(
        f"this host runs in {name}, which delivers an address only where its API is told to",
        place=f"--address {resource.address}",
        cure=f'add --routed-by "{command}", or leave --address out and use a load balancer; '
        f"`holdfast manual cloud` explains both. If ARP works here, add --routed-by {ARP}",
    )
