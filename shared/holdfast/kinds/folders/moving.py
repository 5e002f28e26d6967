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

Every name with a suffix lies where only root can reach it, on the same file system as PATH: see
`holdfast.local.aside`.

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
from holdfast.kinds.folders.task import FILES, Copying, Side, Task, notes
from holdfast.local import absent, aside, mounts
from holdfast.local.aside import KEPT, MOVING, RETURNING
from holdfast.local.files import replace_durably, sync_folder

RECORD, LISTING = Path("moved"), Path("copied")
ADDING = "./adding"
RETURNED = "returned-"
"""With the name of a node: the record once the data is on that node's disk for good."""
LOCK_WITHIN = 30.0
NAMES_LOCK = "names"
"""Held only while originals are renamed, so a start can wait for it even during a pass."""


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
            "volume, or accept that folder by moving it back to its old path"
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
    kept = [original for path in task.paths if (original := aside.find(path, KEPT))]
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
    with locked(task, NAMES_LOCK):
        for path in task.paths:
            if original := aside.find(path, MOVING):
                if found == "volume" and path not in waiting(task):
                    _keep(original, path)
                else:
                    _put_in_place(original, path)
        if found == "local" and not task.moving_from:
            for path in map(mounts.resolve, task.paths):
                if returned := aside.find(path, RETURNING):
                    if absent.exists(Path(copy := f"{returned}/{FILES}{path}")):
                        _put_in_place(copy, path)
                    shutil.rmtree(returned, ignore_errors=True)
    return found


def _keep(original: str, path: str) -> None:
    kept = aside.put(original, path, KEPT)
    if mounts.within(path, "/etc"):
        # A package's scripts need its configuration on a standby, too.
        with contextlib.suppress(Problem):
            copying.rsync([], kept, path, None)


def _put_in_place(folder: str, path: str) -> None:
    set_aside(path, path, ".holdfast-stray")  # made by others meanwhile
    aside.rename(folder, path)


def set_aside(folder: str, path: str, suffix: str) -> None:
    """Keep a folder as `path` with the suffix and the time, unless it is empty. Raises OSError."""
    if os.path.isdir(folder) and not os.path.islink(folder) and not os.listdir(folder):
        os.rmdir(folder)
    elif os.path.lexists(folder):
        aside.put(folder, path, suffix + aside.timestamp())


def record_return(node: str) -> None:
    """From now on the copy on that node is the data. Raises OSError."""
    for earlier in absent.glob(Path(), f"{RETURNED}*"):
        earlier.unlink()
    os.rename(RECORD, RETURNED + node)


@contextlib.contextmanager
def locked(task: Task, name: str = "lock") -> Iterator[None]:
    """One pass or move at a time. Raises Problem."""
    notes(task).mkdir(parents=True, exist_ok=True)
    deadline = time.monotonic() + LOCK_WITHIN
    with (notes(task) / name).open("w") as lock:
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
    taken: dict[str, str] = field(default_factory=dict)
    """Where each original lies after `take_originals_away`, by its path."""


def _check_copyable(task: Task) -> None:
    if absent.exists(RECORD):
        raise Problem(
            f"the volume at {task.store} has the data of an earlier move, which is not "
            "overwritten: remove this group, and give another name with --group"
        )
    for path in task.paths:
        if why := inspecting.unmovable(path):
            raise Problem(why)
        if aside.find(path, MOVING):
            raise Problem(f"{path} is being moved: wait until its group runs")


def check_unused(move: Move) -> None:
    """Raises Problem if another process could write to the originals."""
    if found := inspecting.writers(move.task.paths):
        raise Problem(found[0])


def _last_pass(move: Move) -> None:
    _check_copyable(move.task)
    move.copied = copying.copy(move.task.paths, FILES, LISTING, deadline=move.deadline)


def take_originals_away(move: Move) -> None:
    """Rename the originals, so that nobody opens them any more."""
    for path in move.task.paths:
        move.taken[path] = aside.put(path, path, MOVING)


def check_unchanged(move: Move) -> None:
    """Nobody can open the originals by their paths any more, so this finds every late write."""
    if found := inspecting.writers(list(move.taken.values()), through_parents=False):
        raise Problem(found[0])
    if copying.scan(move.task.paths, set(), move.taken).signatures != move.copied.signatures:
        raise Problem("another program wrote to the data during the last pass: stop it first")


def _write_record(move: Move) -> None:
    replace_durably(RECORD, f"{move.task.move_id}\n".encode(), mode=0o600)


def _copy_back(move: Move) -> None:
    """The service may have written to the volume. What that replaces in the original is saved."""
    LISTING.unlink(missing_ok=True)
    for path in move.task.paths:
        original = aside.make_folder(path, KEPT)
        saved = f"--backup-dir={original.removesuffix(KEPT)}.holdfast-replaced-{time.time_ns()}"
        options = ["--checksum", "--delete", "--backup", saved]
        copying.rsync(options, FILES + path, original, move.deadline)
        copying.sync(original)


def _take_kept_away(move: Move) -> None:
    for path in move.task.paths:
        aside.put(aside.find(path, KEPT), path, MOVING)


def _remove_record(move: Move) -> None:
    RECORD.unlink()


STEPS: dict[Side, tuple[Callable[[Move], None], ...]] = {
    "volume": (check_unused, _last_pass, take_originals_away, check_unchanged, _write_record),
    "local": (_copy_back, _take_kept_away, _remove_record),
}
"""By the side that the data moves to."""
