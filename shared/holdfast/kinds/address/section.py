"""`kind = "address"` in the cluster file."""

from collections.abc import Iterator
from ipaddress import ip_interface
from typing import Annotated, Self

from msgspec import UNSET, Meta, UnsetType

from holdfast.events.fields import Name
from holdfast.kinds import claiming
from holdfast.kinds.address import routing
from holdfast.kinds.section import Claim, Fault, ResourceSection
from holdfast.sections import Command
from holdfast.structs import replace

Address = Annotated[str, Meta(min_length=2, max_length=64)]


class AddressResource(
    ResourceSection,
    frozen=True,
    kw_only=True,
    forbid_unknown_fields=True,
    tag_field="kind",
    tag="address",
):
    """An IPv4 or IPv6 address that moves with the group, for clients to connect to."""

    address: Address
    interface: Annotated[str, Meta(min_length=1, max_length=15)] | None = None
    address_on: Annotated[dict[Name, Address], Meta(max_length=15)] | UnsetType = UNSET
    routed_by: Command | UnsetType = UNSET

    @property
    def ip(self) -> str:
        """The address in normal form, without its prefix length."""
        return str(ip_interface(self.address).ip)

    def unrouted(self) -> Self:
        """Return the part that the node itself carries out, without the provider's command.

        A routed address needs no neighbour, so it is on `lo`, which every node has by that name.
        """
        if not self.routed_by:
            return self
        return replace(self, interface=self.interface or "lo", routed_by=UNSET)

    def as_started(self) -> Self:
        """Return the section without the provider's command, since a new one counts at once."""
        return replace(self, routed_by=["routed"]) if self.routed_by else self

    def on_node(self, node: str) -> Self:
        """With the address that it has there, on the interface of that address's network."""
        if not self.address_on:
            return self
        if node not in self.address_on:
            return replace(self, address_on=UNSET)
        return replace(self, address=self.address_on[node], interface=None, address_on=UNSET)

    def claims(self) -> list[Claim]:
        """The address, on whichever interface."""
        return claiming.address(self.address, "address")

    def ending(self) -> object:
        """The address is removed wherever it is."""
        return self.address.partition("/")[0]

    def faults(self) -> Iterator[Fault]:
        """An address that cannot be one."""
        for node in self.address_on or ():
            for fault in self.on_node(node).faults():
                yield Fault(f"address_on.{node}", fault.problem, fault.cure)
        try:
            found = ip_interface(self.address)
        except ValueError as error:
            yield Fault("address", str(error), "write it as `10.0.0.10/24` or `2001:db8::10/64`")
            return
        ip, network = found.ip, found.network
        if self.routed_by:
            yield from (Fault("routed_by", *each) for each in routing.problems(self.routed_by))
            if network.num_addresses > 1:
                yield Fault("address", "a routed address has no subnet", f"write it as `{ip}`")
            if self.address_on:
                cure = "remove it: the provider routes the one address to each node"
                yield Fault("address_on", "it cannot be combined with `routed_by`", cure)
        if ip.is_loopback or ip.is_multicast or ip.is_unspecified or ip.is_link_local:
            yield Fault(
                "address",
                f"`{ip}` cannot be reached from other hosts",
                "give a free address of the network in which the clients find the service",
            )
        elif (
            ip.version == 4
            and network.prefixlen < 31
            and ip in (network.network_address, network.broadcast_address)
        ):
            yield Fault(
                "address",
                f"`{ip}` is not a host address in {network}: it stands for the whole network",
                "give a free address between the first and the last one",
            )


MEANINGS = {
    "AddressResource": {
        "address": "e.g. `10.0.0.10/24`; without a prefix length, that of the node's network",
        "interface": "where it is put; without it, the one whose network it belongs to",
        "address_on": 'another address on some nodes, e.g. `{ gamma = "10.1.0.10/24" }`',
        "routed_by": "the command that has a [cloud](cloud.md) route the address to the node, "
        "which then has it on `lo` by default",
    },
}
