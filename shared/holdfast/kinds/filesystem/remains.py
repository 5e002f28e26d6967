"""Finds everything through which a file system can still be written to on this host.

Its own mount is only the first: there may be bind mounts of it, copies in other mount namespaces,
file systems that are stacked on it, and users of a mount that was unmounted lazily.
"""

import errno
import os
from collections.abc import Sequence
from dataclasses import dataclass

from holdfast.kinds.filesystem import namespaces, notes, origin, renewing, stacked
from holdfast.kinds.filesystem.files import OWN_LACK
from holdfast.kinds.filesystem.namespaces import Namespace
from holdfast.kinds.filesystem.notes import Note, Seen
from holdfast.kinds.filesystem.stacked import Loop, Placed
from holdfast.kinds.filesystem.task import Task
from holdfast.kinds.filesystem.users import Search, User
from holdfast.local import block_device, mounts
from holdfast.local.mounts import NETWORK, Mount

_SHARED = (*NETWORK, "btrfs")
"""Types whose independent mounts of different folders have one device number."""


@dataclass(frozen=True, slots=True)
class Remains:
    """What there is of one task's file system."""

    spaces: Sequence[Namespace] = ()
    placed: Sequence[Placed] = ()
    """In the order for unmounting. The task's own mounts come last: while they last, their device
    number cannot be another file system's."""
    loops: Sequence[Loop] = ()
    second: Sequence[Mount] = ()
    """The host's mounts of its disk that are not the task's to unmount."""
    device: str = ""
    """Its number, if every detached mount with that number is the task's."""

    def search(self, placed: Sequence[Placed], *, alone: bool = False) -> Search:
        """For the users of these mounts, of the loop devices, and of detached mounts."""
        devices = {self.device, *(number for loop in self.loops for number in loop.numbers)}
        return Search(
            self.spaces,
            [one.mount for one in placed],
            alone=alone,
            detached=lambda file: file.device in devices,
            devices=devices,
            nodes={node for loop in self.loops for node in loop.nodes},
        )


def find(task: Task, *, thorough: bool = False) -> Remains:
    """`thorough`: also what only a look at all open files and loop devices shows. Without a disk
    that is always done, since nothing else would tell. Raises OSError, Problem."""
    own, note = origin.find(task), notes.read(task)
    seen, disk = Seen.of(own[-1]) if own else note.mount if note else None, note and note.disk
    if seen is None or not (own or disk or task.binds or seen.type in NETWORK):
        return Remains()
    spaces = namespaces.find(descriptors=thorough or not (disk or task.binds))
    host, *foreign = spaces
    ids, peers = {one.id for one in own}, {peer for one in own for peer in one.peers}
    others = [one for one in host.table[::-1] if one.device == seen.device and one.id not in ids]
    bound = [] if task.binds else [one for one in others if _is_bound(one, seen, peers)]
    alone = not task.binds and bound == others
    copies = [
        Placed(one, space)
        for space in foreign
        for one in reversed(space.table)
        if _shows(one, seen)
        and (alone or (one.point, one.root) == (task.mountpoint, seen.root))
        # The kernel takes such a copy away with the original; else it is found after that.
        and not (one.point == task.mountpoint and one.peers & peers)
    ]
    placed = [*copies, *(Placed(one, host) for one in (*bound, *own))]
    device = seen.device if alone and (own or seen.device == disk) else ""
    above, loops = stacked.above(spaces, placed, device if thorough else "")
    second = [one for one in others if disk and one not in bound]
    return Remains(spaces, [*above, *placed], loops, second, device)


def folder_of(placed: Placed) -> tuple[str, str]:
    """The folder that it is mounted on, as `renewing.folder_of` names it."""
    table, mount = placed.space.table, placed.mount
    parent = next((one for one in table if one.id == mount.parent), None)
    return renewing.folder_of(table, mount.point, parent)


def unreachable(placed: Placed) -> bool:
    """Whether no path names the mount for an unmount. A root would only become read-only."""
    return placed.mount.point == "/" or bool(mounts.hiding(placed.space.table, placed.mount))


def _shows(mount: Mount, seen: Seen) -> bool:
    """Whether a mount shows the files of the noted one, or some of them."""
    same = (mount.device, mount.type) == (seen.device, seen.type)
    if seen.type in NETWORK:  # the number of an export that is gone is soon another's
        same = same and mounts.within(mount.source, seen.source)
    return same and mounts.within(mount.root, seen.root)


def _is_bound(mount: Mount, seen: Seen, peers: set[str]) -> bool:
    """Whether a mount is provably a bind mount of ours. A second mount of the disk is not."""
    part = mount.root != seen.root and seen.type not in _SHARED
    return _shows(mount, seen) and (part or bool(mount.peers & peers))


def busy(note: Note) -> str:
    """Why it may still be written to, though it is not in the table; "" if it is not."""
    if notes.unmounting(note):
        return f"process {note.pid} is still unmounting it"
    if disk := note.disk:
        return f"the kernel has not let go of {note.device}" if _held(disk) else ""
    return "it was unmounted lazily, and is still in use" if lazy_users(note) else ""


def _held(disk: str) -> bool:
    """Raises PermissionError for a disk that may not be opened, since that tells nothing."""
    try:
        os.close(block_device.open_reading(disk, os.O_EXCL))
    except OSError as error:
        there = block_device.sequence(disk) is not None
        if error.errno in OWN_LACK or (there and isinstance(error, PermissionError)):
            raise
        # The kernel checks the claim first, so a driver's error says that nobody has it.
        return error.errno == errno.EBUSY
    return False


def lazy_users(note: Note) -> list[User]:
    """Who still uses the noted mount after it has left every table."""
    disk, seen = note.disk, note.mount
    if not (disk or seen):
        return []
    id, device = (seen.id, seen.device) if seen else (None, disk)
    return Search(
        namespaces.find(),
        # The files of a btrfs have other numbers than its disk.
        detached=lambda file: (
            file.device == disk or (file.mount == id and bool(disk or file.device == device))
        ),
        devices=[device],
    ).users()
