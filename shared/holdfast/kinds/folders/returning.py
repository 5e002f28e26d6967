"""Returns the folders from the volume to this node's disk for good, for `holdfast unprotect`.

The passes read through the folders' own mounts, so the files arrive with this node's ids. The copy
lies aside until the record says that it is the data: see `moving.py`.
"""

import contextlib
import os
import shutil
import stat
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

from holdfast.kinds.filesystem import needs
from holdfast.kinds.filesystem import notes as filesystem_notes
from holdfast.kinds.filesystem import task as filesystem
from holdfast.kinds.filesystem.task import Problem
from holdfast.kinds.folders import copying, inspecting, moving, points
from holdfast.kinds.folders.task import FILES, Copying, Returnable, Task, notes
from holdfast.local import aside, disk_reserve, mounts
from holdfast.local.aside import KEPT, RETURNING
from holdfast.parsing.sizes import spelled

CHANGING_WITHIN = 120.0
"""Seconds: a file written more recently is expected to be a part of the last pass."""
MOUNT_POINT = 0, stat.S_IFDIR | 0o700
"""The owner and mode of a stored mount point that has no mark."""


def measure(task: Task) -> Returnable:
    """The size of the mounted folders, and what keeps them on the volume. Raises OSError."""
    used, missing, disks = dict[str, int](), Counter[int](), dict[int, list[str]]()
    files, changing, recent = 0, 0, time.time() - CHANGING_WITHIN
    for path in _paths(task):
        used[path] = 0
        for _, about in copying.walk(path):
            used[path] += _size(about)
            changing += _size(about) if about.st_ctime > recent else 0
            files += 1
        disk = os.stat(os.path.dirname(path)).st_dev
        begun = aside.find(path, RETURNING)
        copied = sum(_size(about) for _, about in copying.walk(begun)) if begun else 0
        missing[disk] += max(0, used[path] - copied)
        disks.setdefault(disk, []).append(path)
    problems = [why for path in used if (why := _obstacle(path, ours=1))]
    for disk, paths in disks.items():
        if missing[disk] > (free := disk_reserve.room(os.path.dirname(paths[0]))):
            problems.append(
                f"the copy of {', '.join(paths)} needs {spelled(missing[disk])} more, and "
                f"{spelled(free)} are free beyond the disk's reserve: make room"
            )
    problems += filter(None, [needs.installation(["rsync"])])
    return Returnable(used=used, files=files, changing=changing, problems=problems)


def prospect(task: Task) -> Returnable:
    """What can be said while the folders are mounted on another node. Raises OSError."""
    problems = [*(_obstacle(path, ours=0) for path in _paths(task)), needs.installation(["rsync"])]
    parents = (next(filter(Path.is_dir, Path(path).parents)) for path in _paths(task))
    free = min(map(disk_reserve.room, parents))
    return Returnable(used={}, files=0, changing=0, problems=[*filter(None, problems)], free=free)


def live_pass(task: Task, node: str, report: Callable[[Copying], None]) -> None:
    """Copy while the service runs. Raises Problem, OSError."""
    with moving.locked(task), contextlib.ExitStack() as held:
        if moving.side(task, node) != "volume":
            raise Problem("the data is on the local disk already")
        for path in _paths(task):
            # A stop must end this program before it can uncover the node's own files there.
            held.callback(os.close, folder := os.open(path, os.O_RDONLY | os.O_DIRECTORY))
            if os.fstat(folder).st_dev != os.stat(".").st_dev:
                raise Problem(f"{path} is not mounted: wait until its group runs")
        if problems := measure(task).problems:
            raise Problem(problems[0])
        _copy(task, report=report)


def last_pass(
    task: Task, node: str, deadline: float, mounted: contextlib.AbstractContextManager[None]
) -> None:
    """Complete the copy, and make it the data. The service is stopped. Raises Problem, OSError.

    The folders are mounted within `mounted`. `deadline` is monotonic.
    """
    stored = [task.stored(path) for path in task.paths]
    problems = [why for path in _paths(task) if (why := _obstacle(path, ours=0))]
    if problems := problems or inspecting.writers(stored):
        raise Problem(problems[0])
    before = copying.scan(stored, set()).signatures
    with mounted:
        _copy(task, deadline=deadline)
    if copying.scan(stored, set()).signatures != before:
        raise Problem("another program wrote to the data during the last pass: stop it first")
    for path in _paths(task):
        moving.set_aside(path, path, ".holdfast-replaced")
    for path in task.paths:  # a later move needs this name for its own original
        if original := aside.find(path, KEPT):
            moving.set_aside(original, path, ".holdfast-original")
    moving.record_return(node)


def remove_mount_points(task: Task) -> None:
    """Remove the empty folders and the notes that the stopped group has left. Raises OSError."""
    if not os.path.isdir(task.store):  # the group never ran here, or this is done
        return
    for path in _paths(task):
        with contextlib.suppress(FileNotFoundError):
            about = os.lstat(path)
            if (about.st_uid, about.st_mode) == MOUNT_POINT and not os.listdir(path):
                os.rmdir(path)
        points.remove(path)
    remove_store(task)


def remove_store(task: Task) -> None:
    """The same on the node that has the data, whose folders stay. Raises OSError."""
    with contextlib.suppress(FileNotFoundError):
        os.rmdir(task.store)
    with contextlib.suppress(OSError):  # other groups have their mount points there
        os.rmdir(os.path.dirname(task.store))
    shutil.rmtree(notes(task), ignore_errors=True)
    for point in (task.store, *_paths(task)):
        with contextlib.suppress(OSError):
            filesystem_notes.folder(filesystem.Task(mountpoint=point, device="")).rmdir()


def _copy(
    task: Task, *, deadline: float | None = None, report: Callable[[Copying], None] | None = None
) -> None:
    for path in _paths(task):
        folder = Path(aside.make_folder(path, RETURNING))
        if (about := folder.lstat()).st_uid or not stat.S_ISDIR(about.st_mode):
            raise Problem(f"{folder} was not made by Holdfast: move it away")
        target = str(folder / FILES)
        copying.copy([path], target, folder / moving.LISTING, deadline=deadline, report=report)


def _obstacle(path: str, *, ours: int) -> str:
    """Why no folder can be renamed to that path. `ours`: how many mounts Holdfast has there."""
    table = mounts.read()
    if len([one for one in table if one.point == path]) > ours:
        return f"this node has a disk of its own at {path}: mount that one level up"
    if inner := mounts.below(table, path):
        return f"{inner[0].point} is mounted within {path}: unmount it"
    return ""


def _paths(task: Task) -> list[str]:
    return list(map(mounts.resolve, task.paths))


def _size(about: os.stat_result) -> int:
    return 512 * about.st_blocks // (max(about.st_nlink, 1) if stat.S_ISREG(about.st_mode) else 1)
