"""Tries the ports that a new group needs, before anything is changed."""

from dataclasses import replace

from holdfast import structs
from holdfast.bus.bus import Bus
from holdfast.checks import ports as search
from holdfast.config import ClusterFile, ports
from holdfast.config.volume_check import volumes_of
from holdfast.console.protect.draft import Draft, appended
from holdfast.local.listeners import ANY
from holdfast.wire.surveys import MOST

ACCEPT = "give --any-firewall"


def with_client_ports(base: bytes, draft: Draft, *, accepted: bool) -> Draft:
    """The draft with the key `client_ports`, if its checks do not imply the right ports."""
    cluster, public = appended(base, draft.section()).cluster, _public_ports(draft)
    if not accepted and {*public} <= ports.client_ports(cluster.groups[draft.group]).keys():
        return draft
    return replace(draft, client_ports=[] if accepted else public)


async def closed_ports(
    bus: Bus, base: bytes, draft: Draft, *, accepted: bool = False
) -> tuple[list[str], list[str]]:
    """The reasons to refuse, and the warnings. `base` is the cluster file with the volumes."""
    cluster = appended(base, draft.section()).cluster
    if accepted or _public_ports(draft):
        cluster = _with_ports(cluster, draft.group, [] if accepted else _public_ports(draft))
    volumes = {*draft.volumes.values(), draft.data and draft.data.filesystem.volume}
    needs = [
        need for need in ports.needs(cluster) if need.group == draft.group or need.volume in volumes
    ]
    return await _closed(bus, needs, draft.nodes)


async def closed_now(bus: Bus, cluster: ClusterFile, group: str, *, accepted: bool) -> list[str]:
    """Return the ports of a protected group that are closed for certain."""
    volumes = volumes_of(cluster, group)
    needs = [
        need
        for need in ports.needs(cluster)
        if (need.group == group and not accepted) or need.volume in volumes
    ]
    return (await _closed(bus, needs, cluster.groups[group].nodes))[0]


async def _closed(
    bus: Bus, needs: list[ports.Need], nodes: list[str]
) -> tuple[list[str], list[str]]:
    found = await search.find(search.OverBus(bus), needs, nodes)
    return (
        [f"{closed.problem}: {closed.cure(ACCEPT)}" for closed in found if closed.certain],
        [str(closed) for closed in found if not closed.certain],
    )


def _public_ports(draft: Draft) -> list[int]:
    """The TCP ports at which the service's units await other machines."""
    units = (member for member in draft.found.members if not member.contained)
    listeners = (listener for unit in units for listener in unit.listeners)
    public = {each.port for each in listeners if each.protocol == "tcp" and each.host in ANY}
    return sorted(public)[:MOST]


def _with_ports(cluster: ClusterFile, name: str, client_ports: list[int]) -> ClusterFile:
    group = structs.replace(cluster.groups[name], client_ports=client_ports)
    return structs.replace(cluster, groups=cluster.groups | {name: group})
