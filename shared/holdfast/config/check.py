"""Checks of a cluster file that types cannot express: references, counts, fencing. Pure."""

from collections.abc import Iterator
from pathlib import PurePosixPath

import msgspec

from holdfast.config import addresses, claims, guests, light_witness, machines, volume_check
from holdfast.config.addresses import has_host, same
from holdfast.config.model import (
    ClusterFile,
    Group,
    HttpCheck,
    Node,
    ProcessCheck,
    ProcessResource,
    RedisCheck,
    TcpCheck,
    VolumeResource,
    Witness,
)
from holdfast.config.ordering import find_cycle, guest_of
from holdfast.config.policy_check import policy_problems
from holdfast.config.problem import Problem, did_you_mean
from holdfast.config.web import web_problems
from holdfast.diagnosis import Cause
from holdfast.events.registry import event_types
from holdfast.kinds.adoptable import unmanaged
from holdfast.sections import MAX_PERCENT, Percent
from holdfast.timing import PROFILES

RESERVED_PLACES = frozenset({"ca", "operator", "reader"})
"""Folders of `holdfast init` beside those of the places."""


def fencing_problems(cluster: ClusterFile) -> Iterator[Problem]:
    """Nodes that nothing could prove dead, levels that are not clear, watchdogs that are too slow.

    A watchdog counts as fencing: it, too, ends the node when its lease has ended.
    """
    for name, node in cluster.nodes.items():
        key = f"nodes.{name}"
        if cluster.cluster.fencing == "required" and not node.fence and node.watchdog is None:
            yield Problem(
                key=f"{key}.fence",
                problem='no fence device and no watchdog, and `cluster.fencing` is "required"',
                cure=f"add a `[[{key}.fence]]` table with its `agent`, or `[{key}.watchdog]`; or "
                'set `fencing = "lease-only"` under `[cluster]`, which risks two owners at once '
                "when a stalled host wakes after its lease, as nothing but its own clock stops it",
            )
        elif cluster.cluster.fencing == "required" and not (
            node.fence or machines.watchdog_proves(cluster, name)
        ):
            yield Problem(
                key=f"{key}.fence",
                problem=f"no fence device, and {machines.PAUSED}",
                cure=f"add a `[[{key}.fence]]` table for its hypervisor, or {machines.ACCEPT}",
            )
        yield from _levels(key, node)
        yield from _watchdog(cluster, key, node)


def longest_watchdog(cluster: ClusterFile) -> int:
    """The longest time-out of a watchdog, in whole seconds, that ends a node with its lease.

    It is petted within a renewal interval after a majority granted, and only if its time then
    ends before the lease does.
    """
    timing = PROFILES[cluster.cluster.profile]
    return int(timing.ttl - timing.margin - timing.renew_every)


def _levels(key: str, node: Node) -> Iterator[Problem]:
    without = [index for index, device in enumerate(node.fence) if device.level is None]
    if without and len(without) < len(node.fence):
        yield Problem(
            key=f"{key}.fence[{without[0]}].level",
            problem="missing, while other devices of this node have a level",
            cure="give each of them a level: all devices of a level must be off together",
        )


def _watchdog(cluster: ClusterFile, key: str, node: Node) -> Iterator[Problem]:
    if node.watchdog is None:
        return
    longest = longest_watchdog(cluster)
    if node.watchdog.timeout is not None and node.watchdog.timeout > longest:
        yield Problem(
            key=f"{key}.watchdog.timeout",
            problem=f"the node would outlive its lease: {node.watchdog.timeout} s is longer than "
            f"the {longest} s that the profile `{cluster.cluster.profile}` leaves",
            cure=f"leave it out, or give at most {longest}",
        )


def problems(cluster: ClusterFile) -> list[Problem]:
    """Everything wrong with a well-typed cluster file; none when it can run."""
    found = [
        *_places(cluster),
        *addresses.network_problems(cluster),
        *_voters(cluster),
        *fencing_problems(cluster),
        *_paths(cluster),
        *_volume_users(cluster),
        *volume_check.problems(cluster),
        *_notifications(cluster),
        *_report_only(cluster),
        *policy_problems(cluster),
        *guests.problems(cluster),
        *light_witness.problems(cluster),
        *web_problems(cluster.web, cluster.places()),
        *(one for name, group in cluster.groups.items() for one in _group(cluster, name, group)),
    ]
    reported = {one.key for one in found}
    return found + [one for one in claims.never_accepted(cluster) if one.key not in reported]


def _report_only(cluster: ClusterFile) -> Iterator[Problem]:
    optional = [cause.value for cause in Cause if cause.optional]
    for index, name in enumerate(cluster.monitor.causes_to_report()):
        key = f"monitor.report_only[{index}]"
        if name not in list(Cause):
            problem = f"`{name}` is not a cause in `holdfast manual causes`"
            yield Problem(key=key, problem=problem, cure=did_you_mean(name, optional))
        elif name not in optional:
            yield Problem(
                key=key,
                problem=f"the failover for `{name}` cannot be turned off",
                cure="remove it; `holdfast maintenance on` suspends failovers",
            )


def percent_problems(cluster: ClusterFile) -> Iterator[Problem]:
    """Percentages above 100: refused in a new file, but not in one that a cluster runs with."""
    for field in msgspec.structs.fields(cluster.monitor):
        value = getattr(cluster.monitor, field.name)
        if field.type == Percent and value > MAX_PERCENT:
            yield Problem(
                key=f"monitor.{field.name}",
                problem=f"{value:g} is more than {MAX_PERCENT} percent",
                cure=f"write at most {MAX_PERCENT}, or leave it out for {field.default:g}",
            )


def secret_files(cluster: ClusterFile) -> Iterator[tuple[str, str]]:
    """Every secret file the cluster file names: key path and file."""
    for name, node in cluster.nodes.items():
        for index, device in enumerate(node.fence):
            if device.secret_file is not None:
                yield f"nodes.{name}.fence[{index}].secret_file", device.secret_file


def _places(cluster: ClusterFile) -> Iterator[Problem]:
    for name in cluster.witnesses:
        if name in cluster.nodes:
            yield Problem(
                key=f"witnesses.{name}",
                problem=f"`{name}` is also a node",
                cure="give the witness a name of its own",
            )
    taken: dict[tuple[str, int], str] = {}
    for section, places in (("nodes", cluster.nodes), ("witnesses", cluster.witnesses)):
        for name, place in places.items():
            key = f"{section}.{name}"
            if name in RESERVED_PLACES:
                cure = f"choose another name than {', '.join(sorted(RESERVED_PLACES))}"
                yield Problem(key=key, problem=f"`{name}` is a reserved name", cure=cure)
            yield from _ports(key, place, taken)
            below = machines.machine_of(cluster, name)
            if below != name and below in cluster.places() and machines.is_guest(cluster, below):
                yield Problem(
                    key=f"{key}.machine",
                    problem=f"`{below}` is a virtual machine itself",
                    cure="name the physical machine below both",
                )


def _ports(key: str, place: Node | Witness, taken: dict[tuple[str, int], str]) -> Iterator[Problem]:
    """A port of an address has one user. Two places with all in common have one address."""
    fields = ("client_port", "route_port", "monitor_port")
    ports = {f"{key}.bus.{field}": getattr(place.bus, field) for field in fields}
    address = same(place.address)
    others = {where: taken.setdefault((address, port), where) for where, port in ports.items()}
    twice = {where: other for where, other in others.items() if where != other}
    owners = {other.rpartition(".bus.")[0] for other in twice.values()}
    if len(twice) == len(fields) and owners != {key}:
        yield Problem(
            key=f"{key}.address",
            problem=f"{place.address} is also the address of `{owners.pop()}`",
            cure="give each place its own address; on one machine, each its own ports under `bus`",
        )
        return
    for where, other in twice.items():
        problem = f"{place.address} port {ports[where]} is also `{other}`"
        yield Problem(key=where, problem=problem, cure="give it a free port")


def _voters(cluster: ClusterFile) -> Iterator[Problem]:
    voters, following = cluster.cluster.voters, cluster.cluster.next_voters
    yield from _list_of_voters(cluster, "cluster.voters", voters)
    if following:
        yield from _list_of_voters(cluster, "cluster.next_voters", following)
        if set(following) == set(voters):
            problem = "names the same places as `voters`"
            yield Problem(key="cluster.next_voters", problem=problem, cure="remove it")


def _list_of_voters(cluster: ClusterFile, key: str, voters: list[str]) -> Iterator[Problem]:
    places = cluster.places()
    for index, voter in enumerate(voters):
        if voter not in places:
            cure = did_you_mean(voter, places)
            yield Problem(key=f"{key}[{index}]", problem=f"`{voter}` is not a place", cure=cure)
        if voter in voters[:index]:
            cure = "name every voter once: a place has one vote"
            yield Problem(key=f"{key}[{index}]", problem=f"`{voter}` is named twice", cure=cure)
    if len(set(voters)) % 2 == 0:
        problem = f"{len(set(voters))} voters are an even number: half of them is no majority"
        cure = "add a voter, for instance a witness, or remove one"
        yield Problem(key=key, problem=problem, cure=cure)


def _paths(cluster: ClusterFile) -> Iterator[Problem]:
    """Services do not share a working folder, so a relative path would mean several."""
    named = list(volume_check.paths(cluster))
    named += secret_files(cluster)
    named += [
        (f"groups.{group_name}.resources.{name}.directory", resource.directory)
        for group_name, group in cluster.groups.items()
        for name, resource in group.resources.items()
        if isinstance(resource, ProcessResource) and resource.directory is not None
    ]
    for key, path in named:
        if not PurePosixPath(path).is_absolute():
            cure = "write an absolute path, beginning with /"
            yield Problem(key=key, problem=f"`{path}` is a relative path", cure=cure)


def _volume_users(cluster: ClusterFile) -> Iterator[Problem]:
    for group_name, group in cluster.groups.items():
        for name, resource in group.resources.items():
            if not isinstance(resource, VolumeResource):
                continue
            key = f"groups.{group_name}.resources.{name}.volume"
            if resource.volume not in cluster.volumes:
                cure = did_you_mean(resource.volume, cluster.volumes)
                problem = f"there is no volume `{resource.volume}`"
                yield Problem(key=key, problem=problem, cure=cure)


def _notifications(cluster: ClusterFile) -> Iterator[Problem]:
    known = {name.split(".")[1] for name in event_types()}
    for index, name in enumerate(cluster.notifications.events):
        if name not in known:
            yield Problem(
                key=f"notifications.events[{index}]",
                problem=f"there is no event `{name}`",
                cure=did_you_mean(name, known),
            )
    for name, channel in cluster.notifications.channels.items():
        for fault in channel.faults():
            key = f"notifications.channels.{name}.{fault.key}"
            yield Problem(key=key, problem=fault.problem, cure=fault.cure)


def _group(cluster: ClusterFile, name: str, group: Group) -> Iterator[Problem]:
    key = f"groups.{name}"
    for index, node in enumerate(group.nodes):
        where = f"{key}.nodes[{index}]"
        if node not in cluster.nodes:
            witness = " but a witness, which runs no workload" if node in cluster.witnesses else ""
            cure = did_you_mean(node, cluster.nodes)
            yield Problem(key=where, problem=f"`{node}` is not a node{witness}", cure=cure)
        if node in group.nodes[:index]:
            yield Problem(key=where, problem=f"`{node}` is named twice", cure="name it once")
    yield from _order(key, group)
    yield from _checks(key, group)
    for resource_name, resource in group.resources.items():
        if unmanaged(resource) and len(group.nodes) > 1:
            yield Problem(
                key=f"{key}.resources.{resource_name}.managed",
                problem="what Holdfast does not stop cannot move to another node",
                cure="leave only the node where it runs in `nodes`, or remove this key",
            )
        if resource.in_guest and guest_of(group.resources, resource_name) is None:
            yield Problem(
                key=f"{key}.resources.{resource_name}.after",
                problem="it runs inside a guest, but does not start after exactly one `vm`",
                cure='name the `vm` of this group that it runs in: `after = ["NAME"]`',
            )
        for fault in resource.faults():
            where = f"{key}.resources.{resource_name}.{fault.key}"
            yield Problem(key=where, problem=fault.problem, cure=fault.cure)


def _order(key: str, group: Group) -> Iterator[Problem]:
    for name, resource in group.resources.items():
        for index, other in enumerate(resource.after):
            if other not in group.resources:
                where = f"{key}.resources.{name}.after[{index}]"
                cure = did_you_mean(other, group.resources)
                yield Problem(key=where, problem=f"no resource `{other}` in this group", cure=cure)
    cycle = find_cycle({name: resource.after for name, resource in group.resources.items()})
    if cycle:
        where = f"{key}.resources.{cycle[0]}.after"
        problem = f"each waits for the next: {' → '.join([*cycle, cycle[0]])}"
        yield Problem(key=where, problem=problem, cure="remove one of these `after`")


def _checks(key: str, group: Group) -> Iterator[Problem]:
    checked = {f"resources.{name}": resource for name, resource in group.resources.items()}
    for name, resource in (checked | ({"follows": group.follows} if group.follows else {})).items():
        for index, check in enumerate(resource.checks):
            where = f"{key}.{name}.checks[{index}]"
            match check:
                case ProcessCheck() if not isinstance(resource, ProcessResource):
                    cure = "use a tcp, http or command check"
                    problem = "a process check needs a resource of kind `process`"
                    yield Problem(key=f"{where}.kind", problem=problem, cure=cure)
                case TcpCheck() if not check.host:
                    cure = "name the address the resource listens on"
                    yield Problem(key=f"{where}.host", problem="empty", cure=cure)
                case RedisCheck() if check.user and not check.password_file:
                    cure = "add `password_file`, or remove `user`"
                    yield Problem(key=f"{where}.user", problem="it has no effect", cure=cure)
                case HttpCheck() if not has_host(check.url):
                    cure = "write http://host:port/path; in a password / is %2F, @ is %40, # is %23"
                    yield Problem(key=f"{where}.url", problem="not a URL with a host", cure=cure)
                case HttpCheck() if any(str(one)[:3] > str(one)[-3:] for one in check.status):
                    cure = 'write the lower code first, as in "200-399"'
                    yield Problem(key=f"{where}.status", problem="a range is empty", cure=cure)
                case HttpCheck() if check.ca_file and not check.verifies:
                    cure = "remove it, or use an https URL without `verify = false`"
                    yield Problem(key=f"{where}.ca_file", problem="it has no effect", cure=cure)
