"""What `holdfast doctor` looks at on a place, by the cluster file. Pure.

A decider makes the plan from its own file, so no request can point it at a path or an address.
"""

from collections.abc import Collection, Iterator
from contextlib import suppress
from ipaddress import ip_address

from holdfast.config.model import Bus, ClusterFile
from holdfast.config.volume_check import address_of
from holdfast.config.volumes import CopiedVolume
from holdfast.local.facts import Endpoint, Plan

RESCUE_PORT = 8476
MOST_ENDPOINTS = 200
"""So that the facts fit into one message."""


def plan(cluster: ClusterFile, place: str, state: str = "", blank: Collection[str] = ()) -> Plan:
    """`blank`: the places without Holdfast, whose ports the doctor itself holds open."""
    node, others = cluster.nodes.get(place), [one for one in cluster.places() if one != place]
    votes = place in cluster.cluster.all_voters()
    devices = [device for one in cluster.nodes.values() for device in one.fence] if votes else []
    connect = [one for other in others for one in _bus_ports(cluster, other)]
    light = place in cluster.witnesses and cluster.witnesses[place].runs_as  # it has copies
    return Plan(
        state=state,
        listen=[*_bus_ports(cluster, place), *_volume_ports(cluster, place)],
        connect=connect[:MOST_ENDPOINTS],
        watchdog=node.watchdog.device if node and node.watchdog else "",
        programs=sorted({device.agent for device in devices}),
        files=sorted(
            {device.secret_file for device in devices if device.secret_file and not light}
        ),
        monitor="" if place in blank else _monitor(cluster, place),
    )


def monitor_host(address: str) -> str:
    """NATS' monitoring has no authentication: it stays on loopback, on the place's own if so."""
    with suppress(ValueError):
        if ip_address(address).is_loopback:
            return f"[{address}]" if ":" in address else address
    return "127.0.0.1"


def _monitor(cluster: ClusterFile, place: str) -> str:
    member = cluster.places()[place]
    return f"{monitor_host(member.address)}:{member.bus.monitor_port}"


def bus_ports(place: str, address: str, bus: Bus) -> list[Endpoint]:
    """The ports of a nats-server that other places connect to."""
    return [
        Endpoint(place, address, bus.client_port, "clients"),
        Endpoint(place, address, bus.route_port, "routes"),
    ]


def _bus_ports(cluster: ClusterFile, place: str) -> list[Endpoint]:
    member = cluster.places()[place]
    return [one for at in member.all_addresses() for one in bus_ports(place, at, member.bus)]


def _volume_ports(cluster: ClusterFile, place: str) -> Iterator[Endpoint]:
    for volume in cluster.volumes.values():
        member = volume.members.get(place) if isinstance(volume, CopiedVolume) else None
        if member and member.port:
            yield Endpoint(place, address_of(cluster, place, member), member.port, "volume")
