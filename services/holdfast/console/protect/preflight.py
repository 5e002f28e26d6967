"""The reasons to refuse a takeover, from the cluster file and the nodes' answers. Pure."""

import shlex
from collections.abc import Collection, Iterator, Mapping
from ipaddress import ip_address, ip_interface
from pathlib import PurePosixPath

from holdfast.config import ClusterFile
from holdfast.config.comparison import changes
from holdfast.config.model import Group
from holdfast.console.protect.draft import Draft, Found, appended
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.adoptable import unmanaged
from holdfast.kinds.container.section import ContainerResource
from holdfast.kinds.section import ResourceSection
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local.file_trees import is_below
from holdfast.local.listeners import ANY, Listener
from holdfast.local.mounts import is_shared_storage, within
from holdfast.structs import replace
from holdfast.wire.surveys import Details, Surveyed

Answers = Mapping[str, Surveyed]
MOST_NAMED = 8


def group_with(cluster: ClusterFile, wanted: ResourceSection) -> str | None:
    """The group that has this service, or this address, already."""
    for name, group in cluster.groups.items():
        if _identity(wanted) in map(_identity, group.resources.values()):
            return name
    return None


def resource_of(group: Group, wanted: ResourceSection) -> tuple[str, ResourceSection]:
    """The group's name and section for a service; an empty name and `wanted` if it has none."""
    same = (one for one in group.resources.items() if _identity(one[1]) == _identity(wanted))
    return next(same, ("", wanted))


def whole(group: Group) -> bool:
    """Whether it is more than a step of a takeover."""
    begun = len(group.nodes) == 1 and not group.redundant
    return not begun and not any(map(unmanaged, group.resources.values()))


def of_begun(draft: Draft, base: bytes, cluster: ClusterFile) -> Iterator[str]:
    """Why the group in `cluster` is no step of this takeover. `base`: the file without it."""
    steps = (draft.section(alone=True, managed=managed) for managed in (False, True))
    # A step is appended, but other groups may have been added behind it since.
    found = (
        {change.key for change in changes(appended(base, step).cluster, cluster)} for step in steps
    )
    if all(keys - {("groups",)} for keys in found):
        yield (
            f"the group {draft.group} has it already, with other keys: give the same options as "
            "before, or use `holdfast config edit`"
        )


def _identity(section: ResourceSection) -> object:
    if isinstance(section, AddressResource):
        return ip_interface(section.address).ip
    if isinstance(section, ContainerResource):
        section = replace(section, engine=None)  # one engine has several names
    return type(section), section.ending()


def home(found: Found, answers: Answers) -> str | None:
    """The node that this host is: the one that sees the same run of the service."""
    return next((node for node, answer in answers.items() if answer.running == found.running), None)


def of_nodes(draft: Draft, answers: Answers, *, resumed: bool) -> Iterator[str]:
    """Why a node is not fit. `resumed`: the group has its address already."""
    for node in draft.nodes:
        answer, other = answers[node], node != draft.nodes[0]
        if answer.unable:
            yield f"{node}: {answer.unable}"
        yield from (f"{node}: {why}" for why in (answer.details.lacks if answer.details else []))
        # A timer does no work by itself, and is stopped when the node joins the group.
        if other and answer.running and not draft.found.title.endswith(".timer"):
            stateless = draft.address and not draft.found.written and draft.found.cgroup
            follow = "; or give --follow if it is to run on every node" if stateless else ""
            yield f"{node}: {draft.found.title} runs there too: {_stop(draft.found)}{follow}"
        elif other and answer.ports_in_use:
            ports = ", ".join(map(str, answer.ports_in_use))
            cure = "`ss -lntp` there shows which; end it, or change its port"
            if getattr(draft.found.service, "triggers", None):
                cure = _stop(draft.found)
            yield f"{node}: another program listens on port {ports}: {cure}"
        if draft.address and answer.address_in_use and not resumed:
            taken = f"{draft.address.address} is in use, {answer.address_in_use}"
            yield f"{node}: {taken}: choose a free address"


def _stop(found: Found) -> str:
    if not isinstance(service := found.service, SystemdResource):
        return "stop it there first"
    return f"run `systemctl stop {shlex.join([*(service.triggers or ()), service.name])}` there"


def _places(answer: Surveyed) -> dict[str, str] | None:
    return answer.details.places if answer.details else None


def of_aliases(draft: Draft, answers: Answers, aliases: Mapping[str, str]) -> Iterator[str]:
    """Where a path that leads to the data on this node leads elsewhere on another."""
    home, *others = draft.nodes
    for node in others:
        places = _places(answers[node]) or {}
        for alias, target in aliases.items():
            if places.get(alias) != places.get(target):
                command = shlex.join(["ln", "-sT", target, alias])
                yield (
                    f"{node}: {alias} does not lead to {target}, as it does on {home}: move it "
                    f"away there and run `{command}`, or give --leave {alias} if the service never "
                    "uses it"
                )


def of_accounts(draft: Draft, answers: Answers) -> Iterator[str]:
    """Where the ids that own data on shared storage mean other users, or nobody."""
    home, *others = draft.nodes
    here = answers[home].details
    for node in others:
        there = answers[node].details
        for account, name in here.accounts.items() if here and there else ():
            if name and there and (other := there.accounts.get(account, "")) != name:
                kind, number = account.split()
                free = f"give {other} another id there, then " if other else ""
                yield (
                    f"{node}: the shared data belongs to {account}, which is {name} on {home}: "
                    f"{free}run `{kind}mod -{'u' if kind == 'user' else 'g'} {number} {name}` "
                    "there, and give the files that have its old id the new one"
                )


def of_address(draft: Draft, cluster: ClusterFile) -> Iterator[str]:
    """Why clients would not find the service at the address."""
    if draft.address is None:
        return
    ip, listeners = ip_interface(draft.address.address).ip, draft.found.listeners
    if (group := group_with(cluster, draft.address)) not in (None, draft.group):
        yield f"{ip} belongs to the group {group}: choose a free address"
    # Whether a unit that binds single addresses takes a new one is tried in the first step.
    fixed = draft.found.contained or all(one.host == one.loopback for one in listeners)
    if listeners and fixed and not any(one.serves(str(ip)) for one in listeners):
        yield (
            f"it listens only on {listeners[0]}, and would not answer at {ip}: let it listen on "
            "all addresses on every node, or leave --address out"
        )


def of_data(
    draft: Draft, cluster: ClusterFile, answers: Answers, *, local_data: bool
) -> Iterator[str]:
    """Why its data would not be there after a move."""
    if draft.found.data_unknown and not local_data and len(draft.nodes) > 1:
        yield (
            "it runs a container whose mounts could not be found: for podman, `systemctl enable "
            "--now podman.socket`; or give `--local-data` if it has no data that must move"
        )
    for path in [*draft.found.written, *draft.found.read]:
        storage = {node: answers[node].storage.get(path, "") for node in draft.nodes}
        local = storage[draft.nodes[0]]
        lacking = [node for node, one in storage.items() if one != local]
        if group := mounting(cluster, path):
            yield (
                f"{path} moves with the group {group}, so the service belongs there: add it to "
                "that group with `holdfast config edit`"
            )
        elif local_data or path not in draft.found.written or len(draft.nodes) == 1:
            continue
        elif not is_shared_storage(local):
            if draft.data is None:
                yield (
                    f"{path} would not move with it: give `--move-data` to put it on a replicated "
                    f"volume, or --leave {path} or --local-data if each node may have its own"
                )
        elif lacking:
            yield f"{path} is not on {local} on {', '.join(lacking)}: mount it there"


def mounting(cluster: ClusterFile, path: str) -> str | None:
    """The group that mounts the file system of a path."""
    for name, group in cluster.groups.items():
        sections = [one.on_node(node) for one in group.resources.values() for node in group.nodes]
        points = [c.name for one in sections for c in one.claims() if c.type == "mountpoint"]
        if any(map(PurePosixPath(path).is_relative_to, points)):
            return name
    return None


def warnings(draft: Draft, answers: Answers) -> Iterator[str]:
    """What is worth a look, and no reason to refuse."""
    found, local = draft.found, draft.nodes[0]
    yield from found.notes
    for node in draft.nodes[1:]:
        answer, ours = answers[node], answers[local].package
        if answer.package and ours and answer.package != ours:
            yield f"{node} has {answer.package}, {local} has {ours}"
        moved = draft.data.folders.paths if draft.data else []
        for path in [*found.written, *found.read]:
            comes = any(within(path, folder) for folder in moved)
            if path not in answer.storage and not answer.unable and not comes:
                yield f"{path} does not exist on {node}"
        if answer.details and (here := answers[local].details):
            yield from _differences(local, here, node, answer.details, moved)
    for one in [] if draft.address else on_own_addresses(found.listeners)[:1]:
        yield f"it listens on {one}: on a node without that address it may not start"


def on_own_addresses(listeners: Collection[Listener]) -> list[Listener]:
    """Those that depend on an address of this host.

    A service that has the same port on all addresses, as nmbd does, binds whichever it finds.
    """
    general = {(one.port, one.protocol) for one in listeners if one.host in ANY}
    return [
        one
        for one in listeners
        if (one.port, one.protocol) not in general and not ip_address(one.host).is_loopback
    ]


def _differences(
    local: str, here: Details, node: str, there: Details, moved: list[str]
) -> Iterator[str]:
    names = sorted(one for one in {*here.settings, *there.settings} if not is_below(one, moved))
    differing = [name for name in names if here.settings.get(name) != there.settings.get(name)]
    for name in differing[:MOST_NAMED]:
        if name in here.settings and name in there.settings:
            yield f"{name} differs between {local} and {node}"
        else:
            yield f"{name} is missing on {node if name in here.settings else local}"
    if len(differing) > MOST_NAMED:
        yield f"{len(differing) - MOST_NAMED} more files differ between {local} and {node}"
