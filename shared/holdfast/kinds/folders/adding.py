"""Moves further folders onto the volume of a group that is protected already.

The passes copy to STORE/adding/PATH. Until the last pass renames that to STORE/files/PATH, every
node starts the service on its own folder, so the group can fail over at any moment.
"""

import contextlib
import os
from collections.abc import Callable, Iterator
from pathlib import Path

from holdfast.kinds.filesystem.programs import run
from holdfast.kinds.filesystem.task import Problem
from holdfast.kinds.folders import copying, idmap, ids, moving
from holdfast.kinds.folders.task import FILES, Copying, Task
from holdfast.structs import replace

TRANSLATED = "./adding-translated"


def live_pass(task: Task, node: str, report: Callable[[Copying], None]) -> None:
    """Copy while the service runs. The task has only the new paths. Raises Problem, OSError."""
    with moving.locked(task):
        if moving.side(task, node) != "volume":
            raise Problem("the group's data is not on its volume: finish `holdfast unprotect`")
        for path in task.paths:
            if os.path.lexists(FILES + path):
                earlier = os.path.abspath(FILES + path)
                raise Problem(f"the volume has an earlier {path}: move {earlier} away")
        with _target(task) as target:
            copying.copy(task.paths, target, _listing(node), report=report)


def last_pass(task: Task, node: str, deadline: float) -> None:
    """Complete the copies that wait. The service is stopped. Raises Problem, OSError."""
    move = moving.Move(replace(task, paths=moving.waiting(task)), deadline)
    if not move.task.paths:
        return
    moving.check_unused(move)
    with _target(task) as target:
        move.copied = copying.copy(move.task.paths, target, _listing(node), deadline=deadline)
    moving.take_originals_away(move)
    moving.check_unchanged(move)
    for path in move.task.paths:
        os.renames(moving.ADDING + path, FILES + path)
    _listing(node).unlink(missing_ok=True)
    copying.sync(".")


def _listing(node: str) -> Path:
    """After a pass of another node, this node's list of what is copied would be wrong."""
    own = Path(f"copied-{node}")
    for other in set(Path().glob("copied-*")) - {own}:
        other.unlink()
    return own


@contextlib.contextmanager
def _target(task: Task) -> Iterator[str]:
    """The folder for the copies, through which files get the volume's ids."""
    os.makedirs(moving.ADDING, mode=0o700, exist_ok=True)
    if not (translation := ids.translation(task)).needed:
        yield moving.ADDING
        return
    os.makedirs(point := os.path.abspath(TRANSLATED), mode=0o700, exist_ok=True)
    run("umount", "--lazy", "--quiet", point)  # that of a pass that was killed
    idmap.bind(task, translation, moving.ADDING, point)
    try:
        yield TRANSLATED
    finally:
        run("umount", "--lazy", point)
