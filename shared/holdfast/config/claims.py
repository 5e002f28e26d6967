"""The rule for claims: one thing has one resource, and no resource has a place's address. Pure.

`problems` refuses a file before it is put to use. An applied one may have such problems, and a
cluster that runs one must still start: loading refuses only `never_accepted`.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import combinations, product

from holdfast.config import addresses, volume_check
from holdfast.config.model import ClusterFile, VolumeResource
from holdfast.config.ordering import starting_order
from holdfast.config.problem import Problem
from holdfast.config.volumes import DirectoryVolume, DrbdVolume, NasVolume, SanVolume, Volume
from holdfast.kinds import claiming
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.section import Claim
from holdfast.kinds.vm.section import VmResource

Location = tuple[str, ...]
"""A thing after the things that contain it: `("disk", "/dev/sdb", "1")` is a partition."""

_EVERYWHERE = ""
"""Stands for the node, for a name that means the same thing on all of them."""
_NOUNS = {"domain": "domain", "mountpoint": "mount point"}
_CHECKED_AT_LOAD: dict[type, str] = {
    VolumeResource: "volume",
    VmResource: "domain",
    FilesystemResource: "mountpoint",
    NasVolume: "path",
    SanVolume: "device",
}
_WWN = re.compile(r"/dev/(?:disk/by-id/(?:wwn-0x|scsi-3|dm-uuid-mpath-3)|mapper/3)([0-9a-f]{16,})")
_PARTITION = re.compile(
    r"(.+)-part(\d+)|(/dev/(?:[shv]|xv)d[a-z]+)(\d+)|(.+\d|/dev/mapper/3[0-9a-f]{16,})p(\d+)"
)
_LOGICAL_VOLUME = re.compile(r"/dev/(?!disk/|mapper/|md/|zvol/|shm/)([^/]+)/([^/]+)")
_MAPPED_LOGICAL_VOLUME = re.compile(r"/dev/mapper/((?:[^-]|--)+)-((?:[^-]|--)+)")
_UNIQUE_DISK = re.compile(r"/dev/disk/by-(?:uuid/|partuuid/|id/(?!virtio-|google-|.*QEMU))")
"""Links that name one disk in the world. Each virtual machine may have its own `virtio-data`."""


@dataclass(frozen=True, slots=True)
class _Held:
    """A claim where it counts. `rank` is its holder's position in the starting order of `group`."""

    claim: Claim
    holder: str
    node: str
    group: str | None = None
    rank: int = 0
    written: str | None = None
    """The name as the file has it, if every version has refused to find it twice."""

    @property
    def key(self) -> str:
        return f"{self.holder}.{self.claim.key}"


def problems(cluster: ClusterFile, known: Mapping[str, list[str]] | None = None) -> list[Problem]:
    """Every claim that breaks the rule. `known`: the addresses of the places' host names."""
    held = list(_held(cluster))
    return _one_per_key(
        [*_of_places(cluster, held, known or {}), *map(_problem_of, _conflicts(held))]
    )


def never_accepted(cluster: ClusterFile) -> list[Problem]:
    """The conflicts that no running cluster can have."""
    held = [one for one in _held(cluster) if one.written is not None]
    pairs = (pair for pair in _conflicts(held) if pair[0].written == pair[1].written)
    return _one_per_key(map(_problem_of, pairs))


def _one_per_key(found: Iterable[Problem]) -> list[Problem]:
    first: dict[str, Problem] = {}
    for one in found:
        first.setdefault(one.key, one)
    return list(first.values())


def _held(cluster: ClusterFile) -> Iterator[_Held]:
    """Of the volumes, then of the groups, enabled or not."""
    servers: dict[str, tuple[str, int]] = {}
    held = []
    devices = volume_check.devices(cluster)
    for name, group in cluster.groups.items():
        order = enumerate(starting_order(group.resources))
        for (rank, resource), node in product(order, dict.fromkeys(group.nodes)):
            section = group.resources[resource].on_node(node)
            for claim in section.claims():
                holder = f"groups.{name}.resources.{resource}"
                one = _Held(claim, holder, node, name, rank, _written(section, claim))
                held.append(one)
                if claim.type == "volume" and claim.provides:
                    servers.setdefault(claim.name, (name, rank))
                elif claim.type == "volume" and claim.name in devices:
                    disk = replace(claim, type="device", name=claiming.path(devices[claim.name]))
                    held.append(replace(one, claim=disk))
    for name, volume in cluster.volumes.items():
        server, rank = servers.get(name, (None, 0))
        for node, claim in _of_volume(cluster, name, volume):
            # No resource may use what holds a copy, not even one of the volume's group.
            user = None if claim.key.startswith("members.") else server
            yield _Held(claim, f"volumes.{name}", node, user, rank, _written(volume, claim))
    yield from held


def _of_volume(cluster: ClusterFile, name: str, volume: Volume) -> Iterator[tuple[str, Claim]]:
    """What a volume claims, by node."""
    users = sorted(volume_check.reached_by(cluster, name))
    if isinstance(volume, SanVolume):
        yield from product(cluster.nodes, claiming.device(volume.device, "device", provides=True))
    elif isinstance(volume, NasVolume):
        yield from product(users, claiming.mountpoint(volume.path, "path"))
    elif isinstance(volume, DirectoryVolume):
        yield from product(users, [Claim("file", claiming.path(volume.path), "path")])
    else:
        if isinstance(volume, DrbdVolume):
            device = claiming.device(volume.device, "device", provides=True)
            yield from product(volume.members, device)
        for node, member in volume.members.items():
            yield from product([node], claiming.device(member.path or "", f"members.{node}.path"))


def _written(section: object, claim: Claim) -> str | None:
    checked = _CHECKED_AT_LOAD.get(type(section)) == claim.key
    return str(getattr(section, claim.key)).rstrip("/") if checked else None


def _conflicts(held: list[_Held]) -> Iterator[tuple[_Held, _Held]]:
    """Pairs of claims that exclude each other; the later one in the file first."""
    at: dict[Location, dict[tuple[str, Claim], int]] = {}
    for index, one in enumerate(held):
        for scope, location in product(_scopes(one), _locations(one.claim)):
            at.setdefault((scope, *location), {}).setdefault((one.holder, one.claim), index)
    found = set()
    for location, here in at.items():
        for first, second in combinations(here.values(), 2):
            if not _may_share(held[first], held[second]):
                found.add((second, first))
        around = (i for end in range(1, len(location)) for i in at.get(location[:end], {}).values())
        for outer, inner in product(around, here.values()):
            if not _may_contain(held[outer], held[inner]):
                found.add((max(outer, inner), min(outer, inner)))
    for later, earlier in sorted(found):
        if held[later].holder != held[earlier].holder:
            yield held[later], held[earlier]


def _scopes(one: _Held) -> list[str]:
    """Where the claim counts: `/dev/sdb`, a unit or a mount point is another one on each node."""
    claim = one.claim
    if claim.type in ("address", "volume"):
        return [_EVERYWHERE]
    unique = claim.type == "device" and (_UNIQUE_DISK.match(claim.name) or _WWN.match(claim.name))
    return [one.node, _EVERYWHERE] if unique and one.group is not None else [one.node]


def _locations(claim: Claim) -> list[Location]:
    """The same for all names that are known to mean the same thing."""
    name = claim.name
    match claim.type:
        case "device" if name.startswith("/dev/"):
            return [_disk(name)]
        case "device" | "file" | "mountpoint":
            return [("path", *filter(None, name.split("/")))]
        case "unit":
            stem, _, suffix = name.rpartition(".")
            if suffix in ("socket", "timer", "path"):  # each starts the service of its name
                return [("unit", f"{stem}.service", suffix)]
            if re.match(r"postgresql@[\d.]+-", name):  # Debian's postgresql.service has them all
                return [("unit", "postgresql.service", name)]
        case "container" if re.search(r"[-_]\d+$", name):  # Compose's PROJECT-SERVICE-1
            projects = (name[: cut.start()] for cut in re.finditer(r"[-_](?=.+[-_]\d+$)", name))
            return [("container", name), *(("project", project, name) for project in projects)]
    return [(claim.type, name)]


def _disk(name: str) -> Location:
    name = name.replace("/dev/disk/by-id/dm-name-", "/dev/mapper/")
    partition: list[str] = []
    if found := _PARTITION.fullmatch(name):
        name, *partition = filter(None, found.groups())
    if found := _WWN.fullmatch(name):
        return ("disk", found[1], *partition)
    if found := _LOGICAL_VOLUME.fullmatch(name):
        return ("volume_group", *found.groups(), *partition)
    if found := _MAPPED_LOGICAL_VOLUME.fullmatch(name):
        return ("volume_group", *(part.replace("--", "-") for part in found.groups()), *partition)
    return ("disk", name, *partition)


def _together(one: _Held, other: _Held) -> bool:
    return one.group is not None and one.group == other.group


def _may_share(one: _Held, other: _Held) -> bool:
    """Whether two claims on the same thing are in order."""
    a, b = one.claim, other.claim
    if a.shared and b.shared:
        return True
    if not _together(one, other):
        return False
    if {a.type, b.type} == {"file", "mountpoint"}:  # a directory volume on the group's own mount
        return _may_contain(*((one, other) if a.type == "mountpoint" else (other, one)))
    return a.provides != b.provides or a.part != b.part


def _may_contain(outer: _Held, inner: _Held) -> bool:
    """Whether a claim on a thing and a claim on a part of that thing are in order."""
    if outer.claim.type == "file":
        return True
    if not _together(outer, inner):
        return False
    if outer.claim.type == "mountpoint":
        return outer.rank < inner.rank
    if outer.claim.type == "unit":
        return not inner.claim.name.endswith(".service")
    return outer.claim.provides and not inner.claim.provides


def _problem_of(pair: tuple[_Held, _Held]) -> Problem:
    one, other = pair
    noun = _NOUNS.get(other.claim.type)
    whose = f"the {noun} of `{other.holder}`" if noun else f"`{other.key}`"
    problem = f"`{one.claim.name}` is also {whose}"
    cure = "give each its own, or remove one of them"
    if one.claim.name != other.claim.name:
        problem = f"`{one.claim.name}` overlaps `{other.claim.name}`, which is {whose}"
        if "mountpoint" in (one.claim.type, other.claim.type):
            cure = "give each a folder of its own, or start both in one group, the outer one first"
    elif one.claim.type == "volume":
        cure = "a volume belongs to one resource of one group: give it a volume of its own"
    return Problem(key=one.key, problem=problem, cure=cure)


def _of_places(
    cluster: ClusterFile, held: list[_Held], known: Mapping[str, list[str]]
) -> Iterator[Problem]:
    """Claims on an address by which a node, a witness or a copy of a volume is reached."""
    own = {
        claiming.plain_address(address): key
        for key, given in reversed(list(host_addresses(cluster)))
        for address in known.get(given, [given])
    }
    for one in held:
        if one.claim.type == "address" and one.claim.name in own:
            yield Problem(
                key=one.key,
                problem=f"{one.claim.name} is a host's own address, `{own[one.claim.name]}`: "
                "the host would lose it",
                cure="give the service a free address, which no host has for itself",
            )


def host_addresses(cluster: ClusterFile) -> Iterator[tuple[str, str]]:
    """Each address or name that the file gives for a host, with its key."""
    yield from addresses.every(cluster)
    for name, volume in volume_check.copied(cluster).items():
        for node, member in volume.members.items():
            if member.address:
                yield f"volumes.{name}.members.{node}.address", member.address
