"""The plan of `--move-data`: the volume, the downtime, and what speaks against the move. Pure."""

import os
import re
import secrets
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import count

import tomlkit

from holdfast.config import ClusterFile
from holdfast.config.volume_check import copied, reached_by, replicated
from holdfast.config.volumes import ReplicatedVolume, VolumeMember, size_in_bytes
from holdfast.console.protect.draft import Data, Draft, Owners
from holdfast.console.protect.preflight import Answers
from holdfast.errors import HoldfastError
from holdfast.events.fields import MAX_MEMBERS
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.folders.section import FoldersResource
from holdfast.kinds.folders.task import Measured
from holdfast.local.paths import COPIES, MOUNTS
from holdfast.parsing.sizes import spelled
from holdfast.wire.surveys import Details

FIRST_PORT = 7801
GIB = 1 << 30
PER_FILE = 16384
"""Bytes of an ext4 for each file that it can hold."""
SPARE = GIB // 4
"""Bytes that a copy must leave beyond its disk's reserve, for the service and for undo logs."""
SWITCH_TAKES = 2.0
"""Seconds that Holdfast's own part of the restart takes."""
BYTES_A_SECOND, FILES_A_SECOND = 150 << 20, 20_000
"""Of the last pass, until an earlier pass has been timed."""


@dataclass(frozen=True, kw_only=True)
class MoveOptions:
    """The operator's options for `--move-data`."""

    more: list[str]
    size: str | None
    folder: str
    filesystem: str


def needed(measured: Measured) -> int:
    """The least size of a volume for this data, in bytes."""
    return max(sum(measured.used.values()) * 11 // 10, measured.files * PER_FILE) + (32 << 20)


def downtime(measured: Measured, restart: float) -> float:
    """Estimated seconds. `restart`: what the service takes to stop and start."""
    last_pass = measured.changing / BYTES_A_SECOND + measured.files / FILES_A_SECOND
    return SWITCH_TAKES + restart + last_pass


def volume_name(cluster: ClusterFile, group: str, *, was_stopped: bool, number: int) -> str:
    """The name of the volume that an undone attempt has left, else a new one.

    An earlier group of that name may have left its volume's record and files. The `number` of the
    next configuration then tells the two apart.
    """
    pattern = re.compile(rf"{re.escape(group)}|{re.escape(group[:50])}-\d+")
    left = (
        one for one in cluster.volumes if pattern.fullmatch(one) and not reached_by(cluster, one)
    )
    return next(left, f"{group[:50]}-{number}") if was_stopped else group


def new_data(
    draft: Draft, volume: str, measured: Measured, options: MoveOptions, owners: Owners
) -> Data:
    """The resources for a move that has not begun."""
    store = f"{MOUNTS}/{draft.group}"
    return Data(
        filesystem=FilesystemResource(volume=volume, mountpoint=store, type=options.filesystem),
        folders=FoldersResource(
            store=store,
            paths=list(measured.used),
            users=owners.users,
            groups=owners.groups,
            moving_from=draft.nodes[0],
            move_id=secrets.token_hex(6),
        ),
    )


def begun_data(cluster: ClusterFile, group: str) -> Data | None:
    """The resources of a move that has begun, or is complete."""
    resources = cluster.groups[group].resources
    filesystem, folders = resources.get("filesystem"), resources.get("folders")
    if isinstance(filesystem, FilesystemResource) and isinstance(folders, FoldersResource):
        return Data(filesystem=filesystem, folders=folders)
    return None


def new_volume(
    cluster: ClusterFile, draft: Draft, name: str, measured: Measured, options: MoveOptions
) -> ReplicatedVolume:
    """With room to grow, or the one that an undone attempt has left. Raises HoldfastError."""
    path = f"{options.folder.rstrip('/')}/{name}.raw"
    if name in cluster.volumes:
        left = replicated(cluster).get(name)
        paths = {node: one.path for node, one in left.members.items()} if left else {}
        if left and paths == dict.fromkeys(draft.nodes, path) and not reached_by(cluster, name):
            return left
        cure = "give another name with --group"
        raise HoldfastError("it exists already", place=f"volume {name}", cure=cure)
    member = VolumeMember(path=path, port=next(free_ports(cluster)))
    least = needed(measured)
    roomy = least + max(min(least, 64 * GIB), least // 4)
    size = options.size or f"{-(-roomy // GIB)}GiB"
    return ReplicatedVolume(size=size, members=dict.fromkeys(draft.nodes, member))


def free_ports(cluster: ClusterFile) -> Iterator[int]:
    """For new volumes."""
    members = [one for volume in copied(cluster).values() for one in volume.members.values()]
    taken = {getattr(one, key, None) for one in members for key in ("port", "nbd_port")}
    return (port for port in count(FIRST_PORT) if port not in taken)


def check_members(nodes: list[str]) -> None:
    """Raises HoldfastError unless a volume can have these nodes."""
    if not 2 <= len(nodes) <= MAX_MEMBERS:
        cure = f"name 2 to {MAX_MEMBERS} nodes with --nodes"
        raise HoldfastError("each node gets a copy", place="--move-data", cure=cure)


def volume_section(name: str, volume: ReplicatedVolume) -> str:
    """As TOML."""
    members = {
        node: {"path": one.path, "port": one.port} | ({"socket": one.socket} if one.socket else {})
        for node, one in volume.members.items()
    }
    keys = {"driver": "replicated", "size": volume.size, "members": members}
    return tomlkit.dumps({"volumes": {name: keys}})


def problems(
    draft: Draft, measured: Measured, volume: ReplicatedVolume, answers: Answers, *, new: bool
) -> Iterator[str]:
    """Why the data cannot move onto that volume. `new`: the cluster file does not have it yet."""
    yield from measured.problems
    size, home = size_in_bytes(volume.size), answers[draft.nodes[0]].details
    if size < needed(measured):
        cure = f"give `--size {-(-needed(measured) // GIB) + 1}GiB`"
        yield f"the volume has {spelled(size)}, and needs {spelled(needed(measured))}: {cure}"
    for node in draft.nodes:
        details, path = answers[node].details, volume.members[node].path
        if details is None or home is None:  # `preflight` says why
            continue
        if new and details.has_copy:
            yield f"{node}: {path} exists: remove it, or give another name with --group"
        if new:
            yield from no_room(node, details, [path], size, "--volume-folder or --size")
        for source in draft.found.written:
            if source in home.mounts and source not in details.mounts:
                yield (
                    f"{node}: its containers do not mount {source}: give each volume a name, and "
                    "the engines the same data folder"
                )


def no_room(node: str, details: Details, files: list[str], size: int, flags: str) -> Iterator[str]:
    """Why a node cannot keep new copies of `size` bytes in all, in one folder."""
    if not details.has_folder and not files[0].startswith(f"{COPIES}/"):
        make = shlex.join(["mkdir", "-p", os.path.dirname(files[0])])
        yield f"{node}: the folder of {files[0]} does not exist: run `{make}` there"
    if details.free < size + SPARE:
        yield (
            f"{node}: {' with '.join(files)} needs {spelled(size)} and {spelled(SPARE)} to spare, "
            f"and {spelled(details.free)} are free beyond the disk's reserve: make room, or give "
            f"{flags}"
        )


def hidden(draft: Draft, measured: Measured, answers: Answers) -> Iterator[str]:
    """The files of the other nodes that the volume will cover."""
    for node in draft.nodes[1:]:
        details = answers[node].details
        for path in measured.used:
            if details and path in details.filled:
                yield f"{node} has files in {path}: they stay, hidden while the volume is there"
