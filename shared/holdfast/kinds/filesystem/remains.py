"""Finds everything through which a file system can still be written to on this host.

Its own mount is only the first: there may be bind mounts of it, copies in other mount namespaces,
and users of a mount that was unmounted lazily.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from holdfast.kinds.filesystem import notes, origin, users
from holdfast.kinds.filesystem.notes import Note, Seen
from holdfast.kinds.filesystem.task import Task
from holdfast.local import block_device, mounts
from holdfast.local.mounts import NETWORK, Mount

_SHARED = (*NETWORK, "btrfs")
"""Types whose independent mounts of different folders have one device number."""


@dataclass(frozen=True, slots=True)
class Placed:
    """A mount, with the table of its namespace. `pid`: a process there; "" for the host's."""

    mount: Mount
    table: Sequence[Mount]
    pid: str = ""

    def __str__(self) -> str:
        where = f" in the mount namespace of process {self.pid}" if self.pid else ""
        return f"{self.mount.point}{where}"


def mounted(task: Task) -> list[Placed]:
    """The task's mounts and what was made of them, in the order for unmounting. The task's own come
    last: while they last, their device number cannot be another file system's."""
    own, table, note = origin.find(task), mounts.read(), notes.read(task)
    seen = Seen.of(own[-1]) if own else note.mount if note else None
    if seen is None or not (own or (note and note.disk) or seen.type in NETWORK):
        return []
    ids, peers = {one.id for one in own}, {peer for one in own for peer in one.peers}
    others = [one for one in reversed(table) if one.device == seen.device and one.id not in ids]
    bound = [] if task.binds else [one for one in others if _is_bound(one, seen, peers)]
    alone = not task.binds and bound == others
    copies = [
        Placed(one, theirs, pid)
        for pid, theirs in users.tables().values()
        if pid != "self"
        for one in reversed(theirs)
        if _shows(one, seen)
        and (alone or (one.point, one.root) == (task.mountpoint, seen.root))
        # The kernel takes such a copy away with the original; else it is found after that.
        and not (one.point == task.mountpoint and one.peers & peers)
    ]
    return [*copies, *(Placed(one, table) for one in (*bound, *own))]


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
    if disk := disk_of(note):
        return f"the kernel has not let go of {note.device}" if block_device.held(disk) else ""
    return "it was unmounted lazily, and is still in use" if lazy_users(note) else ""


def lazy_users(note: Note) -> list[users.User]:
    """Who still uses the noted mount after it has left every table."""
    disk, seen = disk_of(note), note.mount
    if disk:  # the files of a btrfs have other numbers than its disk
        return users.strays(lambda id, device: device == disk or bool(seen and id == seen.id))
    return users.strays(lambda id, device: (id, device) == (seen.id, seen.device)) if seen else []


def disk_of(note: Note) -> str:
    """`major:minor` of the noted disk, or "". An earlier version noted only its path."""
    return note.disk or block_device.number(note.device)
