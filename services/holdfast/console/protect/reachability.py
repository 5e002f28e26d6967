"""Finds out whether clients reach a service at its address. Only a trial shows that they do."""

import asyncio
from collections.abc import Collection, Iterator, Mapping
from ipaddress import ip_interface
from typing import NamedTuple

from holdfast.bus.bus import Bus
from holdfast.config import ClusterFile
from holdfast.console.protect.draft import Draft
from holdfast.console.protect.surveying import ask
from holdfast.local import cgroup, listeners
from holdfast.wire.surveys import MOST, Endpoint, Proposal

_CURE = "let it listen on {address} itself, or use its setting for hosts with several addresses"


class Trial(NamedTuple):
    """What another node has seen of the service's ports."""

    node: str
    answers: Mapping[Endpoint, str | None]
    """The address that has answered. Empty if none has; None if the port was not tried."""
    blind: Collection[int] = ()
    """The UDP ports whose answers would come from the owner's own address."""

    @property
    def failures(self) -> list[str]:
        """Return a sentence for each port that was seen to be of no use to clients."""
        seen = (at for at, source in self.answers.items() if source or at.protocol == "tcp")
        return list(filter(None, map(self._fault, seen)))

    def lines(self, *, moves: bool) -> Iterator[str]:
        """Yield the result's lines. `moves`: the group has an address of its own."""
        reached = [at for at, source in self.answers.items() if source == at.address]
        if reached:
            where = reached[0].address if moves else "the node where it runs"
            fixed = "" if moves else "; no address moves with it"
            yield f"clients connect to: {where}, port {_ports(reached)}{fixed}"
        others = [endpoint for endpoint in self.answers if endpoint not in reached]
        yield from (f"! {fault}" for endpoint in others if (fault := self._fault(endpoint)))
        if untried := [endpoint for endpoint in others if not self._fault(endpoint)]:
            yield f"not confirmed: try {untried[0].address}, port {_ports(untried)} with a client"
            if moves and any(endpoint.protocol == "udp" for endpoint in untried):
                yield f"if it gets no answer over UDP: {_CURE.format(address=untried[0].address)}"

    def _fault(self, endpoint: Endpoint) -> str:
        source, cure = self.answers[endpoint], _CURE.format(address=endpoint.address)
        port = f"{endpoint.address}, port {_ports([endpoint])}"
        if source and source != endpoint.address:
            return f"{port} answers from {source}, which clients ignore: {cure}"
        if source == "" and endpoint.protocol == "tcp":
            return f"{self.node} cannot connect to {port}: check the service and the firewalls"
        if not source and endpoint.protocol == "udp" and endpoint.port in self.blind:
            return f"any answer of {port} comes from the node's own address: {cure}"
        return ""


async def refusals(draft: Draft) -> list[str]:
    """Return why no client could use the group's address. A service with a TCP port has a use."""
    if draft.address is None or any(at.protocol == "tcp" for at in _endpoints(draft, "")):
        return []
    address = str(ip_interface(draft.address.address).ip)
    return [
        f"port {port}/udp would answer from this node's own address, which clients of {address} "
        f"ignore: {_CURE.format(address=address)}, and restart it. Some servers set that up only "
        "for their first client. If it sends no answers, give --any-firewall"
        for port in sorted(await asyncio.to_thread(_blind, draft))
    ]


async def trial(bus: Bus, cluster: ClusterFile, draft: Draft) -> Trial:
    """Have another node try each port that clients are to use. Raises Unreachable."""
    home, moving = draft.nodes[0], draft.address
    address = str(ip_interface(moving.address).ip) if moving else cluster.nodes[home].address
    endpoints = _endpoints(draft, address)
    near = [name for name, node in cluster.nodes.items() if name != home and not node.distant]
    # A connection carries no data, but a datagram does.
    known = {port for unit in draft.found.members for port in unit.speaks}
    tried = [at for at in endpoints if at.protocol == "tcp" or (at.port, "udp") in known]
    answers: dict[Endpoint, str | None] = dict.fromkeys(endpoints)
    blind = await asyncio.to_thread(_blind, draft)
    for node in near if tried else ():
        proposal = Proposal(service=draft.found.service, reach=tried)
        if sources := (await ask(bus, proposal, [node]))[node].answers_from:
            return Trial(node, answers | dict(zip(tried, sources, strict=True)), blind)
    return Trial("", answers, blind)


def _endpoints(draft: Draft, address: str) -> list[Endpoint]:
    served = (listener for unit in draft.found.members for listener in unit.listeners)
    public = {(one.port, one.protocol) for one in served if one.loopback != one.host}
    return [
        Endpoint(address, port, "tcp" if protocol == "tcp" else "udp")
        for port, protocol in sorted(public)
    ][:MOST]


def _blind(draft: Draft) -> set[int]:
    """Return the UDP ports that cannot answer from the group's address. NAT does that for a
    container."""
    units = [unit for unit in draft.found.members if not unit.contained and draft.address]
    groups = (cgroup.named(unit.cgroup) for unit in units if unit.cgroup)
    return listeners.blind_to_address(pid for group in groups for pid in group.pids())


def _ports(endpoints: list[Endpoint]) -> str:
    return ", ".join(f"{at.port}{'/udp' if at.protocol == 'udp' else ''}" for at in endpoints)
