"""`config check --explain`: what a cluster file means, as data and as text. Pure.

Values that may be secret are left out: those of fence options and environments, user, password and
query of URLs, and the secrets of channels.
"""

import shlex
from collections.abc import Iterator
from urllib.parse import urlsplit

import msgspec

from holdfast import checks
from holdfast.config import hypervisor_agents, machines
from holdfast.config.agent_table import why_no_proof
from holdfast.config.capacity import place
from holdfast.config.model import ClusterFile, Followed, Node
from holdfast.config.ordering import starting_order
from holdfast.config.volumes import (
    DirectoryVolume,
    DrbdVolume,
    NasVolume,
    SanVolume,
    Volume,
    size_in_bytes,
)
from holdfast.kinds.section import Check, CommandCheck, HttpCheck, ResourceSection, TcpCheck
from holdfast.kinds.systemd.section import AS_THE_UNIT_ASKS
from holdfast.parsing import sizes
from holdfast.parsing.durations import spelled
from holdfast.timing import PROFILES

_LIVE = "its guest keeps running in an orderly move, and boots after the loss of its host"


class Place(msgspec.Struct, frozen=True, kw_only=True):
    """A host or witness. `proof`: what proves that it is off, the first that is tried first."""

    name: str
    kind: str
    addresses: dict[str, str]
    ports: list[int]
    votes: bool
    proof: list[str]


class Resource(msgspec.Struct, frozen=True, kw_only=True):
    """A resource; `settings` are the keys of its own kind, in words."""

    name: str
    kind: str
    after: list[str]
    settings: dict[str, str]
    start_timeout: float
    stop_timeout: float
    checks: list[str]
    restarts: int
    restarts_within: float


class Group(msgspec.Struct, frozen=True, kw_only=True):
    """A group; its resources in the order in which they are started, and stopped in reverse."""

    name: str
    nodes: list[str]
    policies: list[str]
    resources: list[Resource]


class Loss(msgspec.Struct, frozen=True, kw_only=True):
    """What the loss of a place does. `moves`: where its groups go, or None if nowhere."""

    place: str
    votes_left: int
    majority: bool
    moves: dict[str, str | None]


class Facts(msgspec.Struct, frozen=True, kw_only=True):
    """The whole file."""

    cluster: str
    votes: int
    majority: int
    profile: str
    longest_stall: float
    places: list[Place]
    volumes: dict[str, str]
    groups: list[Group]
    notifications: dict[str, str]
    losses: list[Loss]


def facts(cluster: ClusterFile) -> Facts:
    """Everything that `--explain` tells."""
    votes = len(cluster.cluster.voters)
    profile = str(cluster.cluster.profile.value)
    return Facts(
        cluster=cluster.cluster.name,
        votes=votes,
        majority=votes // 2 + 1,
        profile=profile,
        longest_stall=round(PROFILES[profile].stall, 2),
        places=[_place(cluster, name) for name in cluster.places()],
        volumes={name: _volume(volume) for name, volume in cluster.volumes.items()},
        groups=[_group(cluster, name) for name in cluster.groups],
        notifications={
            name: channel.described() for name, channel in cluster.notifications.channels.items()
        },
        losses=_losses(cluster),
    )


def _place(cluster: ClusterFile, name: str) -> Place:
    described = cluster.places()[name]
    is_host = isinstance(described, Node)
    return Place(
        name=name,
        kind="host" if is_host else "witness",
        addresses={network: described.address_in(network) for network in cluster.network_names()},
        ports=[described.bus.client_port, described.bus.route_port],
        votes=name in cluster.cluster.all_voters(),
        proof=_proof(cluster, name) if isinstance(described, Node) else [],
    )


def _proof(cluster: ClusterFile, name: str) -> list[str]:
    found, node = [], cluster.nodes[name]
    for level in hypervisor_agents.levels(node):
        agents = " and ".join(device.agent.rpartition("/")[2] for device in level)
        if not any(map(why_no_proof, level)):
            alone = len(level) == 1
            found.append(f"{agents} switches it off" if alone else f"{agents}, all of them")
    ttl = spelled(PROFILES[cluster.cluster.profile.value].ttl)
    if node.watchdog is not None and machines.watchdog_proves(cluster, name):
        found.append(f"its watchdog resets it, {ttl} after it was heard last")
    if machines.without_proof(cluster, name):
        found.append("nothing: its groups wait for `holdfast fence confirm`")
    if not found:
        found.append(
            f"nothing: {ttl} of silence counts as off, so its groups may briefly run twice"
        )
    return found


def _volume(volume: Volume) -> str:
    if isinstance(volume, DirectoryVolume):
        return f"the folder {volume.path}, the same one on every node"
    if isinstance(volume, SanVolume):
        return f"the disk {volume.device}, the same one on every node; only its owner may write"
    if isinstance(volume, NasVolume):
        return f"{volume.export} by NFS {volume.version:g}, mounted at {volume.path} on its owner"
    if isinstance(volume, DrbdVolume):
        nodes = " and ".join(volume.members)
        return f"{volume.device}, which DRBD keeps on {nodes} by protocol {volume.protocol}"
    size = size_in_bytes(volume.size)
    copies = ", ".join(f"{node} ({member.path})" for node, member in volume.members.items())
    return f"{sizes.spelled(size)} ({size} bytes), {volume.mode}, copies on {copies}"


def _group(cluster: ClusterFile, name: str) -> Group:
    group = cluster.groups[name]
    back = "moves back by itself" if group.failback == "automatic" else "moves back when told to"
    relations = {
        "requires": "needs",
        "together_with": "runs where this does:",
        "prefer_together_with": "rather runs with",
        "apart_from": "never shares a node with",
        "prefer_apart_from": "prefers not to share a node with",
    }
    policies = [
        f"{words} {', '.join(others)}"
        for key, words in relations.items()
        if (others := getattr(group, key))
    ]
    live = [_LIVE] if group.migrates_live() else []
    return Group(
        name=name,
        nodes=group.nodes,
        policies=[*policies, *_follows(group.follows), back, *live],
        resources=[_resource(one, group.resources[one]) for one in starting_order(group.resources)],
    )


def _follows(followed: Followed | msgspec.UnsetType) -> list[str]:
    if not followed:
        return []
    running = [f"{name} runs" for name in (followed.unit, followed.process) if name]
    passing = [f"this check passes: {_check(check)}" for check in followed.checks]
    return [f"goes only where {condition}" for condition in (*running, *passing)]


def _resource(name: str, resource: ResourceSection) -> Resource:
    common = {one.name for one in msgspec.structs.fields(ResourceSection)}
    own = type(resource).__annotations__  # what only this kind has is what people look for
    fields = [one.name for one in msgspec.structs.fields(resource) if one.name not in common]
    settings = {
        name: _setting(value)
        for name in sorted(fields, key=lambda name: name not in own)
        if (value := getattr(resource, name)) not in (None, msgspec.UNSET, {}, [])
    }
    return Resource(
        name=name,
        kind=str(resource.__struct_config__.tag),
        after=resource.after,
        settings=settings,
        start_timeout=resource.start_timeout,
        stop_timeout=resource.stop_timeout,
        checks=[_check(one) for one in resource.checks],
        restarts=resource.recovery.attempts,
        restarts_within=resource.recovery.window,
    )


def _setting(value: object) -> str:
    if isinstance(value, list) and all(isinstance(one, str) for one in value):
        return shlex.join(value)
    # The values may be secret.
    return ", ".join(value) if isinstance(value, dict) else str(value)


def _check(check: Check) -> str:
    match check:
        case HttpCheck():
            what = f"GET {_url(check.url)}"
        case TcpCheck():
            protocol = "" if type(check) is TcpCheck else f"{checks.kind(check)} "
            what = f"a {protocol}connection to {check.host} port {check.port}"
        case CommandCheck():
            what = shlex.join(check.command)
        case _:
            return "its process lives"
    return (
        f"{what}, every {spelled(check.interval)}; {check.failures} times in a row without success "
        f"within {spelled(check.deadline)} is a failure"
    )


def _url(url: str) -> str:
    parts = urlsplit(url)
    return f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}{parts.path}"


def _losses(cluster: ClusterFile) -> list[Loss]:
    homes = place(cluster, {})
    found = []
    cases = {name: [name] for name in cluster.places()}
    cases |= {f"machine {name}": places for name, places in machines.named(cluster).items()}
    for case, lost in cases.items():
        left = [voter for voter in cluster.cluster.voters if voter not in lost]
        unproven = any(
            machines.without_proof(cluster, node)
            or (case != lost[0] and machines.unprovable(cluster, node))
            for node in lost
            if node in cluster.nodes
        )
        after = place(cluster, homes, lost)
        majority = len(left) > len(cluster.cluster.voters) // 2
        found.append(
            Loss(
                place=case,
                votes_left=len(left),
                majority=majority,
                moves={
                    group: after[group] if majority and not unproven else None
                    for group, node in homes.items()
                    if node in lost
                },
            )
        )
    return found


def lines(facts: Facts) -> Iterator[str]:
    """The whole explanation."""
    yield (
        f"Cluster {facts.cluster}: {facts.majority} of {facts.votes} votes decide, so it goes on "
        f"without {facts.votes - facts.majority} of them. A host that stalls keeps its groups if "
        f"it renews its lease within {spelled(facts.longest_stall)} (profile {facts.profile})."
    )
    yield from ("", "Places")
    for one in facts.places:
        yield from _place_lines(one)
    if facts.volumes:
        yield from ("", "Volumes")
        yield from (f"  {name}: {what}" for name, what in facts.volumes.items())
    for group in facts.groups:
        yield from _group_lines(group)
    yield from ("", "If one place is lost")
    yield from (f"  {loss.place}: {_loss_text(loss)}" for loss in facts.losses)
    if facts.notifications:
        yield from ("", "Notifications")
        yield from (f"  {name}: {where}" for name, where in facts.notifications.items())


def _place_lines(place: Place) -> Iterator[str]:
    addresses = [
        address if network == "primary" else f"{address} in {network}"
        for network, address in place.addresses.items()
    ]
    ports = " and ".join(map(str, place.ports))
    vote = "with a vote" if place.votes else "without a vote"
    yield f"  {place.name}: {place.kind} {vote}, at {', '.join(addresses)}, ports {ports}"
    if place.proof:
        yield f"    what proves that it is off: {'; if that fails, '.join(place.proof)}"


def _group_lines(group: Group) -> Iterator[str]:
    yield from ("", f"Group {group.name}")
    first, *others = group.nodes
    yield f"  runs on {first}" + (f", else on {', then '.join(others)}" if others else " only")
    yield from (f"  {policy}" for policy in group.policies)
    yield "  is started in this order, and stopped in reverse:"
    for number, resource in enumerate(group.resources, start=1):
        yield from _resource_lines(number, resource)


def _resource_lines(number: int, resource: Resource) -> Iterator[str]:
    after = f", after {' and '.join(resource.after)}" if resource.after else ""
    yield f"  {number}. {resource.name} ({resource.kind}){after}"
    yield from (f"     {key}: {value}" for key, value in resource.settings.items())
    stop = spelled(resource.stop_timeout)
    if resource.kind == "systemd" and resource.stop_timeout == AS_THE_UNIT_ASKS:
        stop = f"the unit's own time, at most {stop},"
    yield f"     has {spelled(resource.start_timeout)} to start and {stop} to stop"
    if resource.kind == "ocf":
        yield "     times that the file does not name are longer if its agent advertises that"
    yield from (f"     check: {check}" for check in resource.checks)
    here = f"up to {resource.restarts} restarts here within {spelled(resource.restarts_within)}"
    yield f"     when it fails: {f'{here}, then ' if resource.restarts else ''}the group moves"


def _loss_text(loss: Loss) -> str:
    if not loss.majority:
        return f"{loss.votes_left} votes are left, which is no majority: nothing moves"
    if not loss.moves:
        return "nothing moves"
    return "; ".join(
        f"{group} has no failover target" if node is None else f"{group} moves to {node}"
        for group, node in loss.moves.items()
    )
