"""Checks the key `follows`, by which a group goes where a service of every node works. Pure."""

from collections.abc import Iterator
from urllib.parse import urlsplit

from holdfast.config.addresses import has_host
from holdfast.config.model import (
    ClusterFile,
    Followed,
    Group,
    HttpCheck,
    TcpCheck,
    VolumeResource,
)
from holdfast.config.problem import Problem
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.systemd.section import SystemdResource


def unit_of(followed: Followed) -> str:
    """Return the whole name of the followed unit, or an empty one if there is none."""
    return SystemdResource(unit=followed.unit).name if followed.unit else ""


def followers(cluster: ClusterFile, unit: str) -> Iterator[str]:
    """Yield the groups that follow the unit of this whole name."""
    for name, group in cluster.groups.items():
        if group.follows and unit_of(group.follows) == unit:
            yield name


def problems(cluster: ClusterFile, name: str, group: Group) -> Iterator[Problem]:
    """Yield what is wrong with a group's `follows`."""
    if not (followed := group.follows):
        return
    key = f"groups.{name}.follows"
    if not (followed.unit or followed.process or followed.checks):
        cure = "give `unit`, `process` or `checks`"
        yield Problem(key=key, problem="it names nothing to follow", cure=cure)
    if followed.unit:
        yield from _of_unit(cluster, group, f"{key}.unit", SystemdResource(unit=followed.unit))
    for resource_name, resource in group.resources.items():
        if resource.brings_data or resource.is_guest or isinstance(resource, VolumeResource):
            yield Problem(
                key=key,
                problem=f"`{resource_name}` has data, and each node's instance runs without it",
                cure="remove `follows`, and make the service a resource of the group",
            )
    resources = (one.on_node(node) for one in group.resources.values() for node in group.nodes)
    moving = {one.ending() for one in resources if isinstance(one, AddressResource)}
    for index, check in enumerate(followed.checks):
        host = check.host if isinstance(check, TcpCheck) else None
        if isinstance(check, HttpCheck) and has_host(check.url):
            host = urlsplit(check.url).hostname
        if host in moving:
            yield Problem(
                key=f"{key}.checks[{index}]",
                problem=f"at {host} a standby would check the owner's instance",
                cure="check 127.0.0.1",
            )


def _of_unit(
    cluster: ClusterFile, group: Group, key: str, unit: SystemdResource
) -> Iterator[Problem]:
    for fault in unit.faults():
        yield Problem(key=key, problem=fault.problem, cure=fault.cure)
    for name, other in cluster.groups.items():
        units = [one.name for one in other.resources.values() if isinstance(one, SystemdResource)]
        if unit.name in units and set(other.nodes) & set(group.nodes):
            yield Problem(
                key=key,
                problem=f"the group {name} runs {unit.name} on one node, and blocks it on the rest",
                cure=f"remove `follows`, or take the unit out of {name} first",
            )
