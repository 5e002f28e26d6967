"""Chooses the copy from which each volume of a rebuilt cluster begins. Pure."""

from collections.abc import Collection, Mapping

from holdfast.config.model import ClusterFile
from holdfast.config.volume_check import copied, replicated, volumes_of
from holdfast.console.disaster.survivors import Survivor
from holdfast.errors import HoldfastError
from holdfast.rescue import sides
from holdfast.rescue.copies import Copy
from holdfast.rescue.mark import Rescue
from holdfast.volumes import MemberRecord, VolumeRecord

Survivors = Mapping[str, Survivor]


def rescues(survivors: Survivors, discard: Collection[str]) -> dict[str, Rescue]:
    """By group. Raises HoldfastError if two hosts have rescued the same one."""
    found: dict[str, Rescue] = {}
    for name, survivor in survivors.items():
        for one in () if name in discard else survivor.mark().rescues:
            if (other := found.setdefault(one.group, one)) is not one:
                problem = f"was rescued on {other.node} and on {one.node}"
                cure = "name the host whose writes you give up with --discard"
                raise HoldfastError(problem, place=one.group, cure=cure)
    return found


def splits(cluster: ClusterFile, survivors: Survivors) -> list[sides.Split]:
    """The rescued volumes of which another survivor has writes of its own."""
    accounts = [
        sides.account(cluster, name, survivor.mark(), survivor.copy)
        for name, survivor in survivors.items()
    ]
    return sides.splits(cluster, accounts)


def _require_choice(cluster: ClusterFile, survivors: Survivors, discard: Collection[str]) -> None:
    found = [s for s in splits(cluster, survivors) if {s.rescuer, s.other}.isdisjoint(discard)]
    if found:
        lines = [f"to keep {kept}'s data: {line}" for kept, line in sides.choices(found).items()]
        cure = "\n    ".join(["name the side whose writes you give up", *lines])
        raise HoldfastError("\n".join(sides.describe(found)), place="rebuild", cure=cure)


def choose(cluster: ClusterFile, survivors: Survivors, discard: Collection[str]) -> dict[str, str]:
    """By volume, the host. A volume without a usable copy is left out. Raises HoldfastError."""
    _require_choice(cluster, survivors, discard)
    chosen: dict[str, str] = {}
    for group, rescue in rescues(survivors, discard).items():
        if group not in cluster.groups:
            cure = f"take the configuration of that host: run this on {rescue.node}"
            raise HoldfastError(
                f"is rescued on {rescue.node}, and unknown here", place=group, cure=cure
            )
        chosen |= dict.fromkeys(copied(cluster).keys() & volumes_of(cluster, group), rescue.node)
    # A host that loses to a rescue may still have the best copy of the other groups' volumes.
    ignored = [name for name in discard if not chosen or survivors[name].mark().rescues]
    for name, volume in copied(cluster).items():
        hosts = [one for one in volume.members if one in survivors and one not in ignored]
        hosts = [chosen.pop(name)] if name in chosen else hosts
        if name not in replicated(cluster):
            chosen |= dict.fromkeys([name] if hosts else [], hosts[0] if len(hosts) == 1 else "")
            continue  # "": DRBD compares its two copies by itself
        found = (survivors[one].copy(name) for one in hosts)
        usable = [one for one in found if one and not one.obstacle()]
        if best := max(usable, key=_rank, default=None):
            if best.resyncing or best.stale:
                cure = f"first run `holdfast rescue` for its group on {best.member}"
                problem = f"its best copy, on {best.member}, has to go back to an earlier state"
                raise HoldfastError(problem, place=f"volume {name}", cure=cure)
            chosen[name] = best.member
    return chosen


def _rank(copy: Copy) -> tuple[bool, int, bool, bool, str]:
    known = copy.known
    until = known.complete_at.get(copy.member) or known.behind_since
    whole = not (copy.resyncing or copy.stale)
    return whole, copy.epoch, copy.primary == copy.member, known.in_sync, until


def without_data(cluster: ClusterFile, chosen: Collection[str]) -> list[str]:
    """The groups that would start on an empty volume."""
    lost = copied(cluster).keys() - chosen
    return [name for name in cluster.groups if lost.intersection(volumes_of(cluster, name))]


def lagging(cluster: ClusterFile, survivors: Survivors, chosen: Mapping[str, str]) -> list[str]:
    """The volumes whose other copies have only followed the chosen one from another site."""

    def follows(copy: Copy, source: Copy) -> bool:
        # A source that was restored from a backup knows of an earlier time than its follower.
        heard, told = (one.known.complete_at.get(copy.member, "") for one in (copy, source))
        return copy.primary == source.member and "" < heard <= told

    found = []
    for name in chosen.keys() & replicated(cluster):
        copies = {node: copy for node, host in survivors.items() if (copy := host.copy(name))}
        source = copies.pop(chosen[name])
        if copies and all(follows(copy, source) for copy in copies.values()):
            found.append(name)
    return found


def running(cluster: ClusterFile, survivors: Survivors) -> dict[str, str]:
    """By group, the survivor that has run it last, unless it was stopped there."""
    active = [
        (epoch, group, name)
        for name, survivor in survivors.items()
        for group, epoch in survivor.active_groups().items()
        if group in cluster.groups and cluster.groups[group].enabled
    ]
    return {group: name for _, group, name in sorted(active)}


def find_stopped(cluster: ClusterFile, survivors: Survivors, source: str) -> list[str]:
    """Return the groups that an operator had stopped, unless a survivor has run them since."""
    stopped = survivors[source].stops().reasons.keys() - running(cluster, survivors).keys()
    return [name for name in cluster.groups if name in stopped]


def records(
    cluster: ClusterFile, survivors: Survivors, chosen: Mapping[str, str], epoch: int
) -> list[VolumeRecord]:
    """The first records. Other surviving copies keep their ids, and get only what differs."""
    made = []
    for name, volume in replicated(cluster).items():
        found = {one: survivors[one].copy(name) for one in volume.members if one in survivors}
        if (source := found.get(chosen.get(name, ""))) is None:
            continue
        members = dict.fromkeys(volume.members, MemberRecord())
        for node, copy in found.items():
            if copy is not None and copy.uuid == source.uuid:
                members[node] = MemberRecord(instance=copy.instance)
        made.append(
            VolumeRecord(
                volume=name,
                uuid=source.uuid,
                size=source.size,
                epoch=epoch,
                released=True,
                in_sync=[source.member],
                members=members,
                verify_monthly=True,
            )
        )
    return made
