"""Moves the folders between the node's disk and the volume, and says which side has the data.

One file on the volume, the record, decides. A move is a table of steps, of which only one writes
or removes the record. `settle` follows every move, also one that failed or lost power, and gives
the folders the names that fit the record:

| record | the original of PATH is | `settle` renames it to | the service gets |
|---|---|---|---|
| none | PATH | | the original |
| none | PATH.holdfast-moving | PATH | the original |
| none | PATH.before-holdfast | | nothing: the volume has lost its data |
| written | PATH.holdfast-moving | PATH.before-holdfast | the volume |
| written | PATH.before-holdfast, or removed | | the volume |
| renamed to returned-NODE | | PATH.holdfast-returning becomes PATH | that copy, on NODE alone |

The working directory is the volume's file system, so that it cannot be unmounted unnoticed.
"""

import contextlib
import fcntl
import os
import shutil
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from holdfast.kinds.filesystem.task import Problem
from holdfast.kinds.folders import copying, inspecting
from holdfast.kinds.folders.task import KEPT, RETURNING, Copying, Side, Task, notes
from holdfast.local import absent, mounts
from holdfast.local.files import replace_durably, sync_folder

RECORD, LISTING, FILES = Path("moved"), Path("copied"), "./files"
ADDING = "./adding"
MOVING = ".holdfast-moving"
RETURNED = "returned-"
"""With the name of a node: the record once the data is on that node's disk for good."""
LOCK_WITHIN = 30.0


def side_of(
    task: Task, node: str, record: str | None, kept: list[str], returned_to: str = ""
) -> Side:
    """Which side has the data. `kept`: originals that are set aside. Pure; raises Problem."""
    if record is not None and task.move_id in ("", record):
        return "volume"
    if returned_to not in ("", node) and not task.moving_from:
        raise Problem(f"`holdfast unprotect` has returned the data to {returned_to}: run it there")
    if node != (task.moving_from or returned_to) or not node:
        raise Problem(
            f"{task.store} does not have the data: run `holdfast protect --move-data` again on the "
            "node that has it, or restore the volume"
        )
    if kept:
        raise Problem(
            f"{task.store} does not have the data, and {kept[0]} may be outdated: restore the "
            f"volume, or accept that folder by taking `{KEPT}` off its name"
        )
    return "local"


def side(task: Task, node: str) -> Side:
    """Enter the volume's file system, and read the record. Raises Problem, OSError."""
    with contextlib.suppress(FileNotFoundError):
        os.chdir(task.store)
    if not (os.path.ismount(task.store) and os.path.samefile(".", task.store)):
        raise Problem(f"nothing is mounted at {task.store}: let its `filesystem` start before")
    sync_folder(Path())  # act only on a record that survives a loss of power
    record = RECORD.read_text("utf-8", "replace").strip() if absent.exists(RECORD) else None
    kept = [path + KEPT for path in task.paths if os.path.lexists(path + KEPT)]
    returns = absent.glob(Path(), f"{RETURNED}*")
    returned_to = returns[0].name.removeprefix(RETURNED) if returns else ""
    return side_of(task, node, record, kept, returned_to)


def waiting(task: Task) -> list[str]:
    """The paths that are being added, and lack their last pass. Raises OSError."""
    return [
        path
        for path in task.paths
        if absent.exists(Path(ADDING + path)) and not absent.exists(Path(FILES + path))
    ]


def settle(task: Task, node: str) -> Side:
    """Name the originals as the table above says. Raises Problem, OSError."""
    found = side(task, node)
    for path in task.paths:
        if os.path.isdir(path + MOVING):
            moved = found == "volume" and path not in waiting(task)
            if not moved and os.path.isdir(path) and os.listdir(path):
                _rename(path, f"{path}.holdfast-stray-{time.time_ns()}")  # made by others meanwhile
            _rename(path + MOVING, path + KEPT if moved else path)
            if moved and mounts.within(path, "/etc"):
                # A package's scripts need its configuration on a standby, too.
                with contextlib.suppress(Problem):
                    copying.rsync([], path + KEPT, path, None)
    if found == "local" and not task.moving_from:
        for path in map(mounts.resolve, task.paths):
            if os.path.isdir(copy := f"{path}{RETURNING}/{FILES}{path}"):
                set_aside(path, f"{path}.holdfast-stray")
                _rename(copy, path)
            shutil.rmtree(path + RETURNING, ignore_errors=True)
    return found


def set_aside(folder: str, name: str) -> None:
    """Rename a folder to `name` with the time, or remove it if it is empty. Raises OSError."""
    if os.path.isdir(folder) and not os.path.islink(folder) and not os.listdir(folder):
        os.rmdir(folder)
    elif os.path.lexists(folder):
        name += time.strftime("-%Y%m%d-%H%M%S")
        while os.path.lexists(name):
            name += "-1"
        _rename(folder, name)


def record_return(node: str) -> None:
    """From now on the copy on that node is the data. Raises OSError."""
    for earlier in absent.glob(Path(), f"{RETURNED}*"):
        earlier.unlink()
    os.rename(RECORD, RETURNED + node)


@contextlib.contextmanager
def locked(task: Task) -> Iterator[None]:
    """One pass or move at a time. Raises Problem."""
    notes(task).mkdir(parents=True, exist_ok=True)
    deadline = time.monotonic() + LOCK_WITHIN
    with (notes(task) / "lock").open("w") as lock:
        os.set_inheritable(lock.fileno(), True)
        while True:
            with contextlib.suppress(BlockingIOError):
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                break
            if time.monotonic() > deadline:
                raise Problem("another command is copying the same folders: let it end first")
            time.sleep(0.1)
        yield


def live_pass(task: Task, report: Callable[[Copying], None]) -> None:
    """Copy while the service runs. Raises Problem, OSError."""
    with locked(task):
        if side(task, task.moving_from) == "volume":
            raise Problem("the volume has the data already")
        _check_copyable(task)
        copying.copy(task.paths, FILES, LISTING, report=report)


@dataclass
class Move:
    """What the steps of one move share. The service is stopped. `deadline` is monotonic."""

    task: Task
    deadline: float
    copied: copying.Scan = field(default_factory=copying.Scan)


def _check_copyable(task: Task) -> None:
    if absent.exists(RECORD):
        raise Problem(
            f"the volume at {task.store} has the data of an earlier move, which is not "
            "overwritten: remove this group, and give another name with --group"
        )
    for path in task.paths:
        if why := inspecting.unmovable(path):
            raise Problem(why)
        if os.path.lexists(path + MOVING):
            raise Problem(f"{path} is being moved: wait until its group runs")


def check_unused(move: Move, suffix: str = "") -> None:
    """Raises Problem if another process could write to the originals."""
    if found := inspecting.writers([path + suffix for path in move.task.paths]):
        raise Problem(found[0])


def _last_pass(move: Move) -> None:
    _check_copyable(move.task)
    move.copied = copying.copy(move.task.paths, FILES, LISTING, deadline=move.deadline)


def take_originals_away(move: Move) -> None:
    """Rename the originals, so that nobody opens them any more."""
    for path in move.task.paths:
        _rename(path, path + MOVING)


def check_unchanged(move: Move) -> None:
    """Nobody can open the originals by their paths any more, so this finds every late write."""
    check_unused(move, MOVING)
    if copying.scan(move.task.paths, set(), MOVING).signatures != move.copied.signatures:
        raise Problem("another program wrote to the data during the last pass: stop it first")


def _write_record(move: Move) -> None:
    replace_durably(RECORD, f"{move.task.move_id}\n".encode(), mode=0o600)


def _copy_back(move: Move) -> None:
    """The service may have written to the volume. What that replaces in the original is saved."""
    LISTING.unlink(missing_ok=True)
    for path in move.task.paths:
        saved = f"--backup-dir={path}.holdfast-replaced-{time.time_ns()}"
        options = ["--checksum", "--delete", "--backup", saved]
        copying.rsync(options, FILES + path, path + KEPT, move.deadline)
        copying.sync(path + KEPT)


def _take_kept_away(move: Move) -> None:
    for path in move.task.paths:
        _rename(path + KEPT, path + MOVING)


def _remove_record(move: Move) -> None:
    RECORD.unlink()


def _rename(old: str, new: str) -> None:
    os.rename(old, new)
    sync_folder(Path(new).parent)


STEPS: dict[Side, tuple[Callable[[Move], None], ...]] = {
    "volume": (check_unused, _last_pass, take_originals_away, check_unchanged, _write_record),
    "local": (_copy_back, _take_kept_away, _remove_record),
}
"""By the side that the data moves to."""
