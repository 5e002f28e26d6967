"""The network of a rehearsal's clones: their addresses, names and published ports. Pure.

The sandbox stands for the node. Each clone has one link, to the sandbox, which routes between the
clones and has no way out. The engine's networks are not used, since they reach the node.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network, ip_network
from typing import Any

from holdfast.kinds.container.clones import Original

_WITHOUT_NAMES = ("bridge", "default", "podman")
"""The engines' default networks, in which containers do not find each other by name."""


@dataclass(frozen=True, slots=True)
class Subnet:
    """The IPv4 addresses of one of the engine's networks."""

    network: IPv4Network
    gateway: IPv4Address


@dataclass(frozen=True, slots=True)
class Link:
    """A clone's link to the sandbox: the interface there, and its address in each network."""

    original: Original
    interface: str
    addresses: Mapping[str, tuple[IPv4Address, Subnet]]

    @property
    def first(self) -> tuple[IPv4Address, Subnet]:
        """The address to which published ports lead, and whose gateway is the default."""
        return next(iter(self.addresses.values()))


def subnet(described: Mapping[str, Any]) -> Subnet | None:
    """From `docker network inspect`; None unless it is a bridge with IPv4 addresses."""
    for one in (described.get("IPAM") or {}).get("Config") or []:
        network = ip_network(one.get("Subnet") or "::/0", strict=False)
        if isinstance(network, IPv4Network) and described.get("Driver") == "bridge":
            return Subnet(network, IPv4Address(one.get("Gateway") or network[1]))
    return None


def links(originals: Sequence[Original], subnets: Mapping[str, Subnet]) -> dict[str, Link]:
    """By the container's name, for all of a group that have a network of their own."""
    fixed = {_fixed(endpoint) for one in originals for endpoint in one.networks.values()}
    taken, found = fixed | {one.gateway for one in subnets.values()}, {}
    for number, one in enumerate(originals):
        addresses = {}
        for name in sorted(one.networks.keys() & subnets):
            free = (host for host in subnets[name].network.hosts() if host not in taken)
            if address := _fixed(one.networks[name]) or next(free, None):
                addresses[name] = address, subnets[name]
                taken.add(address)
        if addresses:
            found[one.name] = Link(one, f"clone{number}", addresses)
    return found


def _fixed(endpoint: Mapping[str, Any]) -> IPv4Address | None:
    address = (endpoint.get("IPAMConfig") or {}).get("IPv4Address")
    return IPv4Address(address) if address else None


def hosts(link: Link | None, original: Original, all_links: Mapping[str, Link]) -> str:
    """A clone's /etc/hosts, with the names that the engine's DNS would answer."""
    lines = ["127.0.0.1 localhost", "::1 localhost ip6-localhost ip6-loopback"]
    for entry in original.host.get("ExtraHosts") or []:
        name, _, address = entry.partition(":")
        lines.append(
            f"{link.first[1].gateway if link and address == 'host-gateway' else address} {name}"
        )
    if link is not None:
        lines += [f"{address} {name}" for address, name in _names(link, all_links)]
    return "".join(f"{line}\n" for line in dict.fromkeys(lines))


def _names(link: Link, all_links: Mapping[str, Link]) -> Iterator[tuple[IPv4Address, str]]:
    original = link.original
    if hostname := original.config.get("Hostname"):
        yield link.first[0], hostname
    for network in link.addresses:
        linked = [
            *(original.host.get("Links") or []),
            *(original.networks[network].get("Links") or []),
        ]
        for name, peer in all_links.items():
            if network not in peer.addresses:
                continue
            # `/db:/web/alias` or `db:alias`
            pairs = [entry.lstrip("/").partition(":") for entry in linked]
            names = [alias.rpartition("/")[2] for to, _, alias in pairs if to == name]
            if network not in _WITHOUT_NAMES:
                names += [name, *(peer.original.networks[network].get("Aliases") or [])]
                names.append(peer.original.config.get("Hostname"))
            yield from ((peer.addresses[network][0], one) for one in names if one)


def sandbox_side(link: Link, namespace: str) -> Iterator[str]:
    """For `ip -batch` in the sandbox. `namespace` is the path of the clone's."""
    yield f"link add {link.interface} up type veth peer name eth0 netns {namespace}"
    for address, one in link.addresses.values():
        yield f"address add {one.gateway}/32 dev {link.interface}"
        yield f"route add {address}/32 dev {link.interface} src {one.gateway}"


def clone_side(link: Link) -> Iterator[str]:
    """For `ip -batch` in the clone's namespace. The prefixes are real, as `samenet` reads them."""
    yield "link set eth0 up"
    for address, one in link.addresses.values():
        yield f"address add {address}/{one.network.prefixlen} dev eth0 noprefixroute"
        yield f"route add {one.network} via {one.gateway} dev eth0 onlink src {address}"
    yield f"route add default via {link.first[1].gateway} dev eth0 onlink"


def forwarding(link: Link) -> Iterator[str]:
    """For `iptables-restore` in the sandbox: its published ports lead to the clone."""
    address = link.first[0]
    yield "*nat"
    for port in link.original.ports:
        if ":" in port.address:
            continue
        to = "-m addrtype --dst-type LOCAL"
        if port.address not in ("", "0.0.0.0"):
            to += f" -d {port.address}"
        rule = (
            f"{to} -p {port.protocol} --dport {port.outside} -j DNAT --to {address}:{port.inside}"
        )
        yield from (f"-A {chain} {rule}" for chain in ("OUTPUT", "PREROUTING"))
    for source in ("127.0.0.0/8", address):  # the clone could not reply to these
        yield f"-A POSTROUTING -s {source} -d {address} -j MASQUERADE"
    yield "COMMIT"
