"""Predicts what would make a stop fail, while the service still runs. Nothing is changed.

What a stop releases, or ends, is left out. Recovery leaves out what belongs to the group.
"""

import shlex
import time
from collections.abc import Iterator

import msgspec

from holdfast.kinds.filesystem import freezing, namespaces, notes, remains, stacked, users
from holdfast.kinds.filesystem.programs import log
from holdfast.kinds.filesystem.remains import Remains
from holdfast.kinds.filesystem.stacked import Placed
from holdfast.kinds.filesystem.task import Holder, Task
from holdfast.local import mounts, proctable

LASTS = 0.2
"""Seconds for which a holder must be seen: a stop waits much longer for a passing one."""
MOST = 200


def report(*tasks: Task) -> None:
    """Print the holders as one line of JSON. Raises OSError, Problem."""
    found = [one for task in tasks for one in _holders(task)]
    if found:
        time.sleep(LASTS)
        still = {one.subject for task in tasks for one in _holders(task)}
        found = [one for one in found if one.subject in still]
    log(msgspec.json.encode(found[:MOST]).decode())


def _holders(task: Task) -> Iterator[Holder]:
    left, note = remains.find(task, thorough=True), notes.read(task)
    if not left.placed:
        return
    for mount in left.second:
        yield _held(f"{task.name} is mounted at {mount.point}, too", "umount", mount.point)
    for one in left.placed:
        if one.foreign:
            yield from _of_copy(one, left)
        elif over := mounts.hiding(one.space.table, one.mount):
            yield _held(f"{one} is hidden by {over.source}", "umount", over.point)
    for use in stacked.uses(left.placed, left.loops):
        if use.release is None:
            yield Holder(_printable(use.what), _printable(str(use)))
    spared = [one.pid for one in users.described((p, "-") for p in proctable.pids()) if one.spared]
    for user in left.search(left.placed).users(spared):
        yield _of_process(user)
    if note is not None and note.disk and freezing.frozen(task):
        yield _held(f"{task.mountpoint} is frozen", "fsfreeze", "--unfreeze", task.mountpoint)


def _of_copy(copy: Placed, left: Remains) -> Iterator[Holder]:
    """A copy fails the stop if it cannot be unmounted or detached, and its namespace stays."""
    space, host = copy.space, left.spaces[0].table
    for one in left.placed:
        parent = next((mount for mount in host if mount.id == one.mount.parent), None)
        renewed = not one.foreign and parent is not None and not parent.read_only
        if renewed and remains.folder_of(one) == remains.folder_of(copy):
            return
    how = f"keeps a locked copy at {copy.mount.point}"
    spared = [one for one in users.described((pid, how) for pid in space.pids) if one.spared]
    if (space.bound or spared) and (
        remains.unreachable(copy) or namespaces.locked(space, copy.mount)
    ):
        if space.bound:
            yield _held(f"{copy} cannot be unmounted", *space.unbind_command)
        yield from (_of_process(one) for one in spared)


def _held(what: str, *command: str) -> Holder:
    return Holder(_printable(what), _printable(f"{what}: run `{shlex.join(command)}`"))


def _of_process(user: users.User) -> Holder:
    cure = "stop the unit that asks for that" if user.pid == 1 else "end it, or have it let go"
    text = f"{user} is never killed by Holdfast: {cure}"
    # Process 1 holds files for many, so each of its uses is judged by itself.
    subject = str(user) if user.pid == 1 else str(user.pid)
    return Holder(_printable(subject), _printable(text), user.pid)


def _printable(text: str) -> str:
    return "".join(letter if letter.isprintable() else "?" for letter in text)
