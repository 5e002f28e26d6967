"""The TCP ports that a failover or a rescue needs, and which of them count as closed. Pure."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address
from urllib.parse import urlsplit

from msgspec import UNSET

from holdfast.config.examination import RESCUE_PORT
from holdfast.config.model import ClusterFile, Group, HttpCheck, TcpCheck
from holdfast.config.volume_check import address_of, copied
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.container.section import ContainerResource
from holdfast.local.knocks import OPEN, REFUSED, REJECTED, SILENT, Attempt


@dataclass(frozen=True, kw_only=True)
class Need:
    """A port of `place` that the place `source` must reach, and what needs it."""

    source: str
    place: str
    address: str
    port: int
    volume: str = ""
    group: str = ""
    """The group whose clients use the port. The source then stands in for them."""
    public: bool = True
    """If false, the service may listen there on loopback only."""
    notice: bool = False
    """The port is that for the notice of a rescue."""

    @property
    def purpose(self) -> str:
        """What needs the port, for people."""
        if self.group:
            return f"the clients of group {self.group}"
        if self.volume:
            return f"volume {self.volume}"
        return "the notice of a rescue" if self.notice else "the bus"

    def attempt(self) -> Attempt:
        """The knock that tries it."""
        return Attempt(self.source, self.place, self.address, self.port)


@dataclass(frozen=True)
class Closed:
    """A need that is not met. If not `certain`, the clients may well get through."""

    need: Need
    certain: bool


def needs(cluster: ClusterFile) -> list[Need]:
    """All needs of a cluster, except at loopback addresses, which no other machine uses."""
    found = [*_of_places(cluster), *_of_volumes(cluster)]
    for name, group in cluster.groups.items():
        found += _of_clients(cluster, name, group) if group.enabled and group.nodes[1:] else ()
    return [need for need in found if need.source != need.place and not _is_loopback(need.address)]


def _of_places(cluster: ClusterFile) -> Iterator[Need]:
    for place, member in cluster.places().items():
        rescue_port = cluster.own_rescue_port(place) or RESCUE_PORT
        for port in (member.bus.client_port, member.bus.route_port, rescue_port):
            notice = port == rescue_port
            for source in cluster.cluster.all_voters() if notice else cluster.places():
                for address in member.all_addresses():
                    yield Need(
                        source=source, place=place, address=address, port=port, notice=notice
                    )


def _of_volumes(cluster: ClusterFile) -> Iterator[Need]:
    for name, volume in copied(cluster).items():
        for place, member in volume.members.items():
            if port := member.port:
                address = address_of(cluster, place, member)
                for source in volume.members:
                    yield Need(source=source, place=place, address=address, port=port, volume=name)


def _of_clients(cluster: ClusterFile, name: str, group: Group) -> Iterator[Need]:
    for port, public in client_ports(group).items():
        for place in group.nodes:
            for source in cluster.places():
                yield Need(
                    source=source,
                    place=place,
                    address=cluster.nodes[place].address,
                    port=port,
                    group=name,
                    public=public,
                )


def client_ports(group: Group) -> dict[int, bool]:
    """The ports that a group's clients may use, each with whether that is known."""
    if group.client_ports is not UNSET:
        return dict.fromkeys(group.client_ports, True)
    resources = group.resources.values()
    moving = {each.ending() for each in resources if isinstance(each, AddressResource)}
    # An engine opens the ports that it publishes, but only while the container runs.
    contained = any(isinstance(each, ContainerResource) for each in resources)
    found: dict[int, bool] = {}
    for check in (check for resource in resources for check in resource.checks):
        if isinstance(check, HttpCheck):
            url = urlsplit(check.url)
            host, port = url.hostname or "", url.port or (443 if url.scheme == "https" else 80)
        elif isinstance(check, TcpCheck):
            host, port = check.host, check.port
        else:
            continue
        if host in moving or _is_loopback(host):
            found[port] = found.get(port, False) or (host in moving and not contained)
    return found


def _is_loopback(host: str) -> bool:
    with suppress(ValueError):
        return ip_address(host).is_loopback
    return host == "localhost"


def closed(wanted: Iterable[Need], attempts: Collection[Attempt]) -> Iterator[Closed]:
    """The needs that the attempts show to be unmet. An attempt without an outcome shows nothing."""
    made = {Attempt(each.source, each.place, each.address, each.port): each for each in attempts}
    tried = {need: made[need.attempt()] for need in wanted if need.attempt() in made}
    answered = [each for each in attempts if each.arrived or each.outcome not in ("", SILENT)]
    ways = {(each.source, each.address) for each in answered}
    pairs = {(each.source, each.place) for each in answered}
    services = defaultdict[tuple[str, int], dict[Need, Attempt]](dict)
    for need, attempt in tried.items():
        if (need.source, need.address) not in ways and (need.source, need.place) in pairs:
            continue  # one of several networks is down, which the probe `path` reports
        if need.group:
            services[need.group, need.port][need] = attempt
        elif is_stopped(attempt):
            yield Closed(need, certain=True)
    for service in services.values():
        yield from _closed_to_clients(service)


def _closed_to_clients(tried: dict[Need, Attempt]) -> Iterator[Closed]:
    """Judge one port of a service on all nodes of its group.

    A firewall may open it only to the clients' network, or only at the floating address. So it is
    certainly closed only if another node lets the same source in.
    """
    served = [attempt for attempt in tried.values() if attempt.outcome == OPEN]
    if any(attempt.arrived is False for attempt in served):
        return  # it is forwarded to a container, by rules that come with the container's start
    admitted = {
        need.source
        for need, attempt in tried.items()
        if attempt.arrived and (need.public or attempt.outcome == OPEN)
    }
    stopped = [need for need, attempt in tried.items() if is_stopped(attempt)]
    differing = {need.place for need in stopped if need.source in admitted}
    for need in stopped:
        if need.public or served:
            yield Closed(need, certain=need.place in differing)


def is_stopped(attempt: Attempt) -> bool:
    """Whether something on the way has stopped the knock."""
    if attempt.outcome == REFUSED:
        return attempt.arrived is False
    return attempt.outcome in (REJECTED, SILENT) and not attempt.arrived
