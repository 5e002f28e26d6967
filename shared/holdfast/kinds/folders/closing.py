"""Takes what version 1.1.0 has set aside beside a service's data to where only root can reach it.

The cluster file names the folders of the protected services. Nothing records the disk images of
guests, or the folders of former groups, so those are searched for by their names.
"""

import contextlib
import os
from collections.abc import Collection, Iterator

from holdfast.kinds.filesystem.programs import log
from holdfast.kinds.filesystem.task import Problem
from holdfast.kinds.folders import inspecting, moving
from holdfast.kinds.folders.task import Task, printable
from holdfast.local import aside, mounts, written
from holdfast.local.files import private
from holdfast.local.paths import MOUNTS

LIST = "moved-by-upgrade.txt"
"""The file in `aside.ORIGINALS` that says where each one went."""


def close(task: Task) -> None:
    """Take away what lies beside the folders of one resource. Raises Problem, OSError."""
    with moving.locked(task), moving.locked(task, moving.NAMES_LOCK):
        paths = dict.fromkeys([*task.paths, *map(mounts.resolve, task.paths)])
        if left := [one for path in paths for one in aside.find_beside(path) if not _take(one)]:
            raise Problem(f"{left[0]} could not be renamed")


def search(skipped: Collection[str], top: str = "/") -> None:
    """Take away what lies anywhere else on the local disks. Raises OSError.

    `skipped` has the mount points of the groups, which this search must not keep busy.
    """
    os.nice(19)
    foreign = {mount.point for mount in mounts.read() if mount.type not in written.DISKS}
    ours = {*map(mounts.resolve, skipped), MOUNTS, str(aside.ORIGINALS)}
    for entry in _find_finished(top, ours | foreign):
        _take(entry)


def _find_finished(top: str, skipped: set[str]) -> Iterator[str]:
    waiting = [top]
    while waiting:
        folder, entries = waiting.pop(), list[os.DirEntry[str]]()
        with contextlib.suppress(OSError):
            entries = list(os.scandir(folder))
        # The tree of a container, or the backup of a whole machine, is not this host's.
        if folder != top and {"etc", "usr", "var"} <= {entry.name for entry in entries}:
            continue
        for entry in entries:
            if entry.path in skipped or entry.name == aside.ON_OTHER_DISKS or entry.is_symlink():
                continue
            if (parts := aside.split(entry.path)) is None:
                waiting += [entry.path] if entry.is_dir(follow_symlinks=False) else []
            elif parts[0] in skipped or parts[1] == aside.MOVING:
                continue  # it may be a service's only data, so only `close` may touch it
            elif users := inspecting.writers([entry.path], through_parents=False):
                _report(f"{entry.path} stays, because it is in use: {users[0]}")
            else:
                yield entry.path


def _take(entry: str) -> bool:
    """Return whether it is closed now. One that cannot be renamed does not keep the others open."""
    parts = aside.split(entry)
    assert parts is not None
    try:
        target = aside.put(entry, *parts)
    except OSError as error:
        log(printable(f"{entry} stays ({error.strerror or error}): move or delete it"))
        return False
    _report(f"{entry} is now {target}")
    return True


def _report(sentence: str) -> None:
    log(sentence := printable(sentence))
    aside.ORIGINALS.mkdir(mode=0o700, exist_ok=True)
    with open(aside.ORIGINALS / LIST, "a", encoding="utf-8", opener=private) as file:
        print(sentence, file=file)
