"""The check before a mount, as each type wants it. What is safe is repaired; the rest is a finding.

Journals are replayed: by the check of ext4, and by the kernel at the mount of all others.
"""

from collections.abc import Callable

from holdfast.kinds.filesystem.programs import last, run, say
from holdfast.kinds.filesystem.task import Problem, Task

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


def check(task: Task, type: str, device: str, replay: Callable[[], None]) -> None:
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
    code, said = run(*command)
    if type == "xfs" and code == _DIRTY_LOG:
        replay()
        code, said = run(*command)
        if code == _DIRTY_LOG:
            raise Problem(
                f"the log of the xfs of {task.name} cannot be replayed, which needs a decision: "
                f"`xfs_repair -L {device}` discards it, and may lose the last changes"
            )
    # The other programs named fsck exit with 1, too, when they have corrected something.
    good = _CORRECTED if type in _EXT else int(command[0].startswith("fsck."))
    if code == _NOT_INSTALLED:
        say(f"not checked: {command[0]} is not installed")
    elif not 0 <= code <= good:
        if repair:
            raise Problem(f"`{' '.join(command)}` failed: {last(said)}")
        raise Problem(damaged(task, type, device, last(said)))


def damaged(task: Task, type: str, device: str, said: str) -> str:
    """The finding: what an operator may do."""
    command = [f"fsck.{type}", "-f", "{device}"] if type in _EXT else _REPAIRS.get(type, ())
    by_hand = " ".join(command).format(device=device)
    cure = 'set `check = "repair"` for its next start, which may lose damaged files'
    if by_hand and not task.volume:
        cure = f"run `{by_hand}`, or {cure}"
    return f"the {type} of {task.name} is damaged and needs a decision: {cure} ({said})"
