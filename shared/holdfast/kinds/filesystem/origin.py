"""The source that a section names, and the mounts that come from that source.

The name decides only when a mount is first seen. From then on the note does, since a path may
vanish or lead to another disk while the mount lasts.
"""

import contextlib
import os
from collections.abc import Sequence

from holdfast.kinds.filesystem import notes
from holdfast.kinds.filesystem.disk import Disk
from holdfast.kinds.filesystem.notes import Note, Seen
from holdfast.kinds.filesystem.task import Task, path_of
from holdfast.local import block_device, mounts
from holdfast.local.mounts import Mount
from holdfast.structs import replace


def is_local(source: str) -> bool:
    """Whether a source is a path of this node. `//server/share` is not."""
    return source.startswith("/") and not source.startswith("//")


def find(task: Task) -> list[Mount]:
    """The task's mounts, also covered and moved ones, the latest first. One that is seen for the
    first time is noted. Raises OSError, Problem: nobody can tell."""
    table, note = mounts.read(), notes.read(task)
    found = [one for one in reversed(table) if _is_ours(task, note, one, table)]
    if found and (note is None or all(note.mount != Seen.of(one) for one in found)):
        with contextlib.suppress(OSError):  # a full /run is no reason not to answer
            remember(task, found[-1])
    return found


def remember(task: Task, mount: Mount) -> None:
    """Note a mount as the task's, unless a stop has taken it away meanwhile. Raises OSError."""
    disk = "" if task.binds else _disk(mount)
    with notes.locked(task):
        if Seen.of(mount) in map(Seen.of, mounts.read()):
            note = replace(notes.read(task) or Note(), name=task.name, mount=Seen.of(mount))
            notes.keep(task, replace(note, device=mount.source if disk else "", disk=disk))


def displaced(task: Task, mount: Mount) -> str:
    """Why the mount point does not lead to this mount; "" if it does."""
    table = mounts.read()
    if mount.point != task.mountpoint:
        return f"{task.name} was moved from {task.mountpoint} to {mount.point}"
    over = mounts.at(mounts.upon(table, mount), mount.point) or mounts.hiding(table, mount)
    return f"{task.name} is covered by {over.source}, mounted at {over.point}" if over else ""


def _is_ours(task: Task, note: Note | None, mount: Mount, table: Sequence[Mount]) -> bool:
    seen, here = note.mount if note else None, mount.point == task.mountpoint
    if seen is not None and seen == Seen.of(mount):
        return True
    if not here or mount.type == "autofs":
        return False
    if seen is not None and replace(seen, id=mount.id) == Seen.of(mount):
        return True
    if note is not None and seen is None and (disk := _disk(mount)) and note.disk == disk:
        return True  # mounted by a start that was ended before it could note the mount
    if task.binds:
        return mount == mounts.at(table, mount.point) and _binds(task, mount, note)
    return _is_named(task, mount)


def _binds(task: Task, mount: Mount, note: Note | None) -> bool:
    try:
        return os.path.samefile(task.device, mount.point)
    except FileNotFoundError:
        return note is not None and note.mount is None


def _is_named(task: Task, mount: Mount) -> bool:
    if task.volume:
        return _disk(mount) in Disk(task).numbers()
    wanted = path_of(task.device)
    if not is_local(wanted):
        return mount.source.rstrip("/") == wanted.replace("\\", "/").rstrip("/")
    number = block_device.number(wanted)
    return _disk(mount) == number if number else mount.source in (wanted, os.path.realpath(wanted))


def _disk(mount: Mount) -> str:
    """`major:minor` of a mount's block device, or "". btrfs has a number of its own instead."""
    if not mount.device.startswith("0:"):
        return mount.device
    return block_device.number(mount.source) if is_local(mount.source) else ""
