"""Checks of the addresses and networks in a cluster file. Pure.

An address that cannot be right is refused in a new file, never when a service loads one: a cluster
may run well with one place that nobody reaches.
"""

import re
from collections.abc import Iterator
from ipaddress import IPv4Address, IPv6Address, ip_address
from urllib.parse import urlsplit

from holdfast.channels.posting import UrlSection
from holdfast.config.model import ClusterFile, Node, Witness
from holdfast.config.problem import Problem, did_you_mean
from holdfast.sections import PRIMARY

Ip = IPv4Address | IPv6Address
_OWN = "write the address that the other places reach it by"


def problems(cluster: ClusterFile) -> Iterator[Problem]:
    """What can be no address, and what is one for its own machine only."""
    given = dict(every(cluster))
    for key, address in given.items():
        found = _wrong(address)
        if found is not None:
            yield Problem(key=key, problem=found[0], cure=found[1])
    for key, url in _receivers(cluster):
        if not has_host(url):
            cure = "write it as https://host/path"
            yield Problem(key=key, problem="not a URL with a host", cure=cure)
    ips = {key: ip for key, text in given.items() if (ip := as_ip(text)) is not None}
    if any(not ip.is_loopback for ip in ips.values()):
        for key, ip in ips.items():
            if ip.is_loopback:
                problem = f"{ip} is a loopback address: no other place can reach it"
                yield Problem(key=key, problem=problem, cure=_OWN)


def weaknesses(cluster: ClusterFile) -> Iterator[str]:
    """Places on one machine, and places that may not reach each other."""
    homes: dict[str, str] = {}
    versions: dict[int, str] = {}
    for name, place in cluster.places().items():
        ip = as_ip(place.address)
        other = homes.setdefault(same(place.address), name)
        if other != name and (ip is None or not ip.is_loopback):
            yield f"{other} and {name} are on one machine: its loss takes both, and their votes"
        if ip is not None:
            versions.setdefault(ip.version, name)
    if len(versions) > 1:
        yield (
            f"{versions[4]} has an IPv4 address and {versions[6]} an IPv6 one: each place needs "
            "both, or they do not reach each other"
        )


def every(cluster: ClusterFile) -> Iterator[tuple[str, str]]:
    """Each address with its key."""
    for section, places in (("nodes", cluster.nodes), ("witnesses", cluster.witnesses)):
        for name, place in places.items():
            yield f"{section}.{name}.address", place.address
            for network, address in place.addresses.items():
                yield f"{section}.{name}.addresses.{network}", address


def _receivers(cluster: ClusterFile) -> Iterator[tuple[str, str]]:
    for name, channel in cluster.notifications.channels.items():
        if isinstance(channel, UrlSection) and channel.url:
            yield f"notifications.channels.{name}.url", channel.url
    if cluster.telemetry.endpoint is not None:
        yield "telemetry.endpoint", cluster.telemetry.endpoint


def has_host(url: str) -> bool:
    """Whether a URL names a host that can be called."""
    try:
        parts = urlsplit(url)
        return bool(parts.hostname) and parts.port != 0
    except ValueError:
        return False


def as_ip(address: str) -> Ip | None:
    """The IP address that a text is; None for a name."""
    try:
        return ip_address(address)
    except ValueError:
        return None


def same(address: str) -> str:
    """What two ways of writing one address have in common."""
    return str(as_ip(address) or address.lower().rstrip("."))


def _wrong(address: str) -> tuple[str, str] | None:
    """Problem and cure; None if it may be an address."""
    ip = as_ip(address)
    if ip is not None:
        return (f"{ip} is not the address of a single machine", _OWN) if ip.is_unspecified else None
    host = re.sub(r"^[a-zA-Z]+://", "", address)
    if host != address:
        return "a URL, where an address is expected", f"write `{_bare(host)}`"
    if re.fullmatch(r"[0-9a-fA-F.:]+/[0-9]+", address):
        return "an address with a mask", f"write `{_bare(address)}`"
    if re.fullmatch(r"\[[^\]]*\](:[0-9]*)?|[^:]+:[0-9]*", address):
        return "an address with a port", f"write `{_bare(address)}`, and ports under `bus`"
    if re.search(r"[\s,;/:@\"'\[\]]", address):
        return "neither an IP address nor a host name", "write one address, as `10.0.0.1`"
    if re.fullmatch(r"[0-9.]+", address):
        return "not an IP address", "write four numbers from 0 to 255, as `10.0.0.1`"
    return None


def _bare(address: str) -> str:
    host = address.rpartition("@")[2].partition("/")[0]
    if host.startswith("["):
        return host[1:].partition("]")[0]
    return host.partition(":")[0] if host.count(":") == 1 else host


def network_problems(cluster: ClusterFile) -> Iterator[Problem]:
    """Networks that nobody declared, places that lack an address, and addresses given twice."""
    if PRIMARY in cluster.networks:
        yield Problem(
            key=f"networks.{PRIMARY}",
            problem=f"`{PRIMARY}` is the network of `address`, and needs no section",
            cure="give the further network another name, for instance `san`",
        )
    taken: dict[tuple[str, int], str] = {}
    for section, places in (("nodes", cluster.nodes), ("witnesses", cluster.witnesses)):
        for name, place in places.items():
            yield from _addresses(cluster, f"{section}.{name}", place)
            if cluster.networks:
                yield from _names(f"{section}.{name}", place)
            yield from _twice(f"{section}.{name}", place, taken)


def _addresses(cluster: ClusterFile, key: str, place: Node | Witness) -> Iterator[Problem]:
    for network in place.addresses:
        if network not in cluster.networks:
            cure = did_you_mean(network, cluster.networks) if cluster.networks else "remove it"
            yield Problem(
                key=f"{key}.addresses.{network}",
                problem=f"there is no network `{network}`",
                cure=f"{cure}; or declare it with `[networks.{network}]`",
            )
    for network in cluster.networks:
        if network not in place.addresses and network != PRIMARY:
            yield Problem(
                key=f"{key}.addresses",
                problem=f"no address in network `{network}`, which joins all places",
                cure=f'add `{network} = "..."` under `[{key}.addresses]`',
            )


def _names(key: str, place: Node | Witness) -> Iterator[Problem]:
    """A service connects from its address in a network, so a name of several addresses won't do."""
    for where, address in _given(key, place).items():
        try:
            ip_address(address)
        except ValueError:
            problem = f"`{address}` is not an IP address, which several networks need"
            cure = "write the place's IP address in that network"
            yield Problem(key=where, problem=problem, cure=cure)


def _given(key: str, place: Node | Witness) -> dict[str, str]:
    """Every address of a place, by its key."""
    further = {f"{key}.addresses.{name}": address for name, address in place.addresses.items()}
    return {f"{key}.address": place.address, **further}


def _twice(key: str, place: Node | Witness, taken: dict[tuple[str, int], str]) -> Iterator[Problem]:
    """Two networks with one address are one; what both of two places have, one of them has not."""
    for where, address in _given(key, place).items():
        other = taken.setdefault((address, place.bus.client_port), where)
        if other != where and not (other.endswith(".address") and where.endswith(".address")):
            yield Problem(
                key=where,
                problem=f"{address} is also `{other}`",
                cure="give each place an address of its own in each network",
            )
