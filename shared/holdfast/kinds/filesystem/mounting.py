"""Checks and mounts a file system. Problems are reported before anything is covered or written.

Journals are replayed: by the check of ext4, and by the kernel at the mount of all others.
"""

import contextlib
import os
import re
import stat
from collections.abc import Callable

from holdfast.kinds.filesystem import content, notes, origin
from holdfast.kinds.filesystem.disk import Disk
from holdfast.kinds.filesystem.programs import last, log, run
from holdfast.kinds.filesystem.task import BIND, Problem, Task, path_of
from holdfast.local import block_device, mounts

_EXT = ("ext2", "ext3", "ext4")
_REPAIRS = {
    "xfs": ("xfs_repair", "{device}"),
    "btrfs": ("btrfs", "check", "--repair", "--force", "{device}"),
    "vfat": ("fsck.vfat", "-a", "{device}"),
    "exfat": ("fsck.exfat", "-y", "{device}"),
    "f2fs": ("fsck.f2fs", "-f", "{device}"),
}
_NOT_INSTALLED = 127
_DIRTY_LOG = 2
"""xfs_repair: only a mount can replay the log that a crash has left."""
_CORRECTED = 3
"""fsck: errors were corrected, or the system should be rebooted, which nobody has mounted."""
_MOST_NAMES = 3
_DAMAGED = "structure needs cleaning"
_UNKNOWN_FEATURE = re.compile(r"\bFEATURE_[CIR]\d+\b")
"""As e2fsck names one, in any language."""


def check_before_mount(task: Task, type: str, device: str, replay: Callable[[], None]) -> None:
    """Raises Problem, with the cure, for what needs a decision. `replay` mounts and unmounts."""
    if task.check == "never":
        return
    repair = task.check == "repair"
    if type in _EXT:
        command = [f"fsck.{type}", *(("-f", "-y") if repair else ("-p",)), device]
    elif repair and type in _REPAIRS:
        command = [part.format(device=device) for part in _REPAIRS[type]]
    else:
        return
    if type == "btrfs":  # its repair would discard the log, and with that what was synced
        replay()
    code, output = run(*command)
    if type == "xfs" and code == _DIRTY_LOG:
        replay()
        code, output = run(*command)
        if code == _DIRTY_LOG:
            raise Problem(
                f"the log of the xfs of {task.name} cannot be replayed, which needs a decision: "
                f"`xfs_repair -L {device}` discards it, and may lose the last changes"
            )
    # The other programs named fsck exit with 1, too, when they have corrected something.
    good = _CORRECTED if type in _EXT else int(command[0].startswith("fsck."))
    if code == _NOT_INSTALLED:
        log(f"not checked: {command[0]} is not installed")
    elif not 0 <= code <= good:
        if unknown := _UNKNOWN_FEATURE.findall(output):
            raise Problem(
                f"the {type} of {task.name} has features that this node's e2fsck does not know "
                f"({', '.join(unknown)}): install a newer e2fsprogs, or see `Blank volumes` in the "
                "README of this kind"
            )
        if repair:
            raise Problem(f"`{' '.join(command)}` failed: {last(output)}")
        raise Problem(damaged(task, type, device, last(output)))


def damaged(task: Task, type: str, device: str, output: str) -> str:
    """The finding: what an operator may do."""
    command = [f"fsck.{type}", "-f", "{device}"] if type in _EXT else _REPAIRS.get(type, ())
    by_hand = " ".join(command).format(device=device)
    cure = 'set `check = "repair"` for its next start, which may lose damaged files'
    if by_hand and not task.volume:
        cure = f"run `{by_hand}`, or {cure}"
    return f"the {type} of {task.name} is damaged and needs a decision: {cure} ({output})"


def start(task: Task, mount: Callable[[str, str], None] | None = None) -> None:
    """Mounted when it returns. Raises Problem, OSError.

    `mount` takes the source and the mount point, and replaces the program of that name.
    """
    if _mounted_already(task):
        return
    if task.volume:
        device = Disk(task).attach()
    else:
        device = path_of(task.device)
        if origin.is_local(device) and not os.path.exists(device):
            raise Problem(f"{device} is not there on this node: is its disk connected?")
    hidden = _make_room(task.mountpoint)
    type = task.type
    if number := block_device.number(device):
        if other := next((one for one in mounts.read() if one.device == number), None):
            raise Problem(f"{device} is mounted at {other.point} already: unmount it there")
        type = _ready(task, device, hidden)
    _announce(task, device)
    if hidden:
        log(f"{task.mountpoint} holds {hidden}, which the mount hides")
    if mount is None:
        _mount(task, type, device)
    else:
        mount(device, task.mountpoint)
    if (there := mounts.at(mounts.read(), task.mountpoint)) is None or there.type == "autofs":
        raise Problem(f"{task.name} is not mounted afterwards: remove `bg` and `nofail`, if given")
    origin.remember(task, there)
    _unlock(task)


def _mounted_already(task: Task) -> bool:
    """As by somebody's hand, or an earlier run of this. Raises Problem: not as it should be."""
    if found := origin.find(task):
        if why := origin.displaced(task, found[0]):
            raise Problem(f"{why}: it must be stopped first")
        if task.volume and (why := Disk(task).healthy()):
            raise Problem(f"{task.mountpoint} is mounted, but {why}: it must be stopped first")
        return True
    there = mounts.at(mounts.read(), task.mountpoint)
    if there is not None and there.type != "autofs":
        raise Problem(
            f"{there.source} is mounted at {task.mountpoint}, not {task.name}: unmount it, or name "
            "another `mountpoint`"
        )
    return False


def _announce(task: Task, device: str) -> None:
    """Note the disk before it is mounted, for the stop after a start that is ended halfway."""
    disk = block_device.number(device)
    with notes.locked(task):
        notes.keep(task, notes.Note(device=device if disk else "", name=task.name, disk=disk))


def _make_room(point: str) -> str:
    """Make the mount point; what is in it already, in words."""
    hidden = content_of(point)
    os.makedirs(point, exist_ok=True)
    return hidden


def content_of(point: str) -> str:
    """What a mount there would hide, in words. Raises Problem."""
    try:
        names = sorted(os.listdir(point))
    except FileNotFoundError:
        return ""
    except NotADirectoryError as error:
        raise Problem(f"the mount point {point} is not a folder: move that file away") from error
    shown = ", ".join(names[:_MOST_NAMES])
    return f"{shown} and {len(names) - _MOST_NAMES} more" if len(names) > _MOST_NAMES else shown


def _ready(task: Task, device: str, hidden: str) -> str:
    """A sound file system is on it; its type."""
    found = content.kind_of(device)
    if not found:
        if hidden and task.volume:
            raise Problem(
                f"{task.mountpoint} holds {hidden}, which an empty new file system would hide: "
                "move that away first, and into it when it is mounted"
            )
        content.make(task, device, Disk(task).uri)
        return task.type
    if task.type not in ("", "auto", found):
        raise Problem(f"{task.name} holds {found}, not `{task.type}`: correct `type`")
    check_before_mount(task, found, device, lambda: _replay(task, found, device))
    return found


def _replay(task: Task, type: str, device: str) -> None:
    """Have the kernel replay the log. If it cannot mount, the repair says what that means."""
    _announce(task, device)
    log(f"mounting {task.name} once, so that its log is replayed before the repair")
    options = [f"--options={one}" for one in _shared_uuid(task, type)]
    if not run("mount", "-t", type, *options, "--", device, task.mountpoint)[0]:
        code, output = run("umount", "--", task.mountpoint)
        if code:
            raise Problem(f"{task.name} cannot be unmounted for its repair: {last(output)}")


def _shared_uuid(task: Task, type: str) -> list[str]:
    """Return the option that lets a replicated XFS mount beside an image of it.

    Any other disk keeps the kernel's check, which refuses its mount over a second path.
    """
    return ["nouuid"] if type == "xfs" and task.volume and Disk(task).replicated else []


def _mount(task: Task, type: str, device: str) -> None:
    options = [option for option in task.options.split(",") if option]
    if type.startswith("ext") and not any(option.startswith("errors=") for option in options):
        options.append("errors=remount-ro")
    options += _shared_uuid(task, type)
    if type == BIND:
        options.append(BIND)
    command = ["mount"]
    if type not in ("", "auto", BIND):
        command += ["-t", type]
    if options:
        command += ["-o", ",".join(options)]
    code, output = run(*command, "--", device, task.mountpoint)
    if not code:
        return
    reason = next((line for line in output.splitlines() if line.startswith("mount")), last(output))
    if type and _DAMAGED in reason.lower():
        raise Problem(damaged(task, type, device, reason))
    raise Problem(f"{task.name} cannot be mounted: {reason}")


def _unlock(task: Task) -> None:
    """Whoever made these files has the file system no more; what they name is another process."""
    for lock in task.locks:
        path = os.path.join(task.mountpoint, lock)
        folder = os.path.realpath(os.path.dirname(path))
        if os.path.commonpath((folder, os.path.realpath(task.mountpoint))) != os.path.realpath(
            task.mountpoint
        ):
            raise Problem(f"`{lock}` of `locks` leads out of {task.mountpoint}")
        with contextlib.suppress(FileNotFoundError, NotADirectoryError):
            if not stat.S_ISDIR(os.lstat(path).st_mode):
                os.unlink(path)
                log(f"removed {path}, a lock left by the previous owner")
