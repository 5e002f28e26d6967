"""What would be in the way of a mount. Nothing is changed."""

import os

from holdfast.kinds.filesystem import mounting, mounts, origin
from holdfast.kinds.filesystem.task import ALONE, FIRST, Problem, Task


def check(task: Task, known: list[str]) -> None:
    """Raises Problem, OSError."""
    device = origin.path_of(task.device)
    if ALONE in known and origin.is_local(device) and not os.path.exists(device):
        raise Problem(f"{device} is not there on this node: is its disk connected?")
    there = mounts.at(mounts.read(), task.mountpoint)
    if there is not None and there.type != "autofs":
        raise Problem(f"{there.source} is mounted at {task.mountpoint}: unmount it")
    if there is None and (hidden := mounting.content_of(task.mountpoint)) and FIRST in known:
        raise Problem(
            f"{task.mountpoint} holds {hidden}, which the mount would hide: move that away"
        )
