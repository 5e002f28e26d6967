"""Finds the volumes that were written both by a rescue and by the cluster that it has left.

Each host knows only what its own copies have. A place that has left its cluster sends that
*account* after its notices, so `status` and the monitor can show both sides without ssh. An account
is not signed, and nothing is decided by it: `holdfast rebuild` reads the same files over ssh.
"""

import asyncio
import contextlib
from collections.abc import Callable, Collection, Iterable
from pathlib import Path

import msgspec

from holdfast.config.model import ClusterFile
from holdfast.config.volume_check import copied, replicated, volumes_of
from holdfast.events.fields import GroupName, NodeName, VolumeName
from holdfast.rescue import copies, files, notices
from holdfast.rescue.copies import Copy, Unshared
from holdfast.rescue.mark import MARK, Mark
from holdfast.rescue.notices import Notice


class Account(msgspec.Struct, frozen=True, kw_only=True):
    """What one host has rescued, and what the other members lack of its copies."""

    node: NodeName
    rescued: list[GroupName] = []
    volumes: dict[VolumeName, dict[NodeName, Unshared]] = {}


class Split(msgspec.Struct, frozen=True, kw_only=True):
    """A volume whose copy on `other` has writes that the rescued copy lacks."""

    volume: str
    rescuer: str
    other: str
    only_rescuer: Unshared
    only_other: Unshared


def account(
    cluster: ClusterFile, node: str, mark: Mark | None, copy_of: Callable[[str], Copy | None]
) -> Account:
    """The account of a host. Holdfast cannot tell what a copy of DRBD has, so it may be ahead."""
    volumes = {}
    for name, volume in copied(cluster).items():
        others = [member for member in volume.members if member != node]
        if node in volume.members and name not in replicated(cluster):
            volumes[name] = dict.fromkeys(others, Unshared())
        elif (copy := copy_of(name)) and not copy.obstacle():
            volumes[name] = {member: ours for member in others if (ours := copy.lacked_by(member))}
    rescued = [rescue.group for rescue in mark.rescues] if mark else []
    return Account(node=node, rescued=rescued, volumes=volumes)


def own_account(cluster: ClusterFile, node: str, state: Path) -> Account:
    """The account of the place with this state folder. Raises HoldfastError."""
    folder, mark = state / "storage_replication", files.load(state / MARK, Mark)
    return account(cluster, node, mark, lambda volume: copies.read(folder / volume))


async def gather(
    cluster: ClusterFile, place: str, state: Path, notice: Notice | None
) -> list[Account]:
    """The accounts of this place and of the hosts that answer. Raises HoldfastError.

    A rescuer that sends none is known from its `notice`.
    """
    own = await asyncio.to_thread(own_account, cluster, place, state)
    found = {notice.node: Account(node=notice.node, rescued=notice.groups)} if notice else {}

    async def ask(name: str) -> None:
        for address in cluster.nodes[name].all_addresses():
            with contextlib.suppress(ValueError, RecursionError):
                line = await notices.read_line(address, notices.ASK_WITHIN, skip=1)
                if (told := msgspec.json.decode(line, type=Account)).node == name:
                    found[name] = told
                    return

    await asyncio.gather(*(ask(name) for name in cluster.nodes if name != place))
    return list((found | {place: own}).values())


def splits(cluster: ClusterFile, accounts: Collection[Account]) -> list[Split]:
    """The splits that these accounts show, once for each pair of copies. Pure."""
    found: dict[tuple[str, frozenset[str]], Split] = {}
    for rescuer in accounts:
        groups = (group for group in rescuer.rescued if group in cluster.groups)
        for volume in (name for group in groups for name in volumes_of(cluster, group)):
            for other in accounts:
                if theirs := other.volumes.get(volume, {}).get(rescuer.node):
                    found[volume, frozenset((rescuer.node, other.node))] = Split(
                        volume=volume,
                        rescuer=rescuer.node,
                        other=other.node,
                        only_rescuer=rescuer.volumes.get(volume, {}).get(other.node, Unshared()),
                        only_other=theirs,
                    )
    return list(found.values())


def describe(found: Iterable[Split]) -> list[str]:
    """A sentence for each split, with the time and the amount that only each side has."""
    return [
        f"volume {split.volume} was written on both sides: {only(split.other, split.only_other)}; "
        f"{only(split.rescuer, split.only_rescuer)}"
        for split in found
    ]


def choices(found: Collection[Split]) -> dict[str, str]:
    """By the hosts whose data is kept, the command that gives up the data of the others."""
    rescuers = sorted({split.rescuer for split in found})
    others = sorted({split.other for split in found})
    return {
        " and ".join(kept): " ".join(["holdfast rebuild", *(f"--discard {name}" for name in lost)])
        for kept, lost in ((others, rescuers), (rescuers, others))
    }


def only(node: str, unshared: Unshared) -> str:
    """The words for what only that node has."""
    if unshared.since is None or unshared.until is None or unshared.size is None:
        return f"{node} may have writes of its own, of which the time and the amount are not known"
    since, until = (
        at.astimezone().isoformat(" ", "seconds") for at in (unshared.since, unshared.until)
    )
    return f"only {node} has about {unshared.size / 2**20:.1f} MiB, from {since} to {until}"
