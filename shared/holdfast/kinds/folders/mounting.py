"""Starts, stops and probes the folders. A start first makes the move that was requested."""

import contextlib
import time
from collections.abc import Iterator
from functools import partial

from holdfast.kinds.filesystem import mounting, probe, unmounting
from holdfast.kinds.filesystem import task as filesystem
from holdfast.kinds.filesystem.probe import Answer
from holdfast.kinds.filesystem.programs import log
from holdfast.kinds.filesystem.task import BIND, Problem
from holdfast.kinds.folders import adding, idmap, ids, moving, points, returning
from holdfast.kinds.folders import task as notes
from holdfast.kinds.folders.task import Outcome, Request, Started, Task, Translation
from holdfast.local import mounts
from holdfast.structs import replace


def start(task: Task, node: str) -> None:
    """Each path leads to the data when this returns. Raises Problem, OSError."""
    request = notes.requested(task)
    # Taken first: if this start is killed, the next one only brings the service back.
    if request is not None and notes.remove(task, Request):
        problem = _move(task, node, request)
        notes.write(task, Outcome(side=moving.settle(task, node), problem=problem))
    on_volume = moving.settle(task, node) == "volume"
    notes.write(task, _mount(task) if on_volume else Started(mounted=[]))


def _mount(task: Task) -> Started:
    waiting, translation = moving.waiting(task), _translation(task)
    wanted = binds(replace(task, paths=[one for one in task.paths if one not in waiting]))
    mount = partial(idmap.bind, task, translation) if translation.needed else None
    for bind in wanted:
        points.make(bind.mountpoint)
        mounting.start(bind, mount)
        there = mounts.at(mounts.read(), bind.mountpoint)
        if mount and there and "idmapped" not in there.options:
            raise Problem(f"{there.point} was mounted without this node's ids: unmount it")
    mounted = [bind.mountpoint for bind in wanted]
    return Started(mounted=mounted, translation=translation, waiting=waiting)


def _translation(task: Task) -> Translation:
    """A mount's translation cannot change, and all folders must have the same."""
    started, table = notes.read(task, Started), mounts.read()
    if started and any(mounts.at(table, point) for point in started.mounted):
        return started.translation
    return ids.translation(task)


@contextlib.contextmanager
def _mounted(task: Task) -> Iterator[None]:
    _mount(task)
    yield
    stop(task)  # not after a failure: the service then starts on these mounts


def _move(task: Task, node: str, request: Request) -> str:
    """Why the move failed; "" if it did not. The start goes on in either case."""
    move = moving.Move(task, time.monotonic() + request.within)
    try:
        with moving.locked(task):
            if moving.settle(task, node) == request.to:
                if request.to == "volume":
                    adding.last_pass(task, node, move.deadline)
                return ""
            if (
                request.to == "volume" and ids.translation(task).needed
            ):  # ids are copied as they are
                raise Problem(
                    "this node's ids are no longer those in `users` and `groups`: correct these "
                    "keys with `holdfast config edit`"
                )
            if request.to == "local" and not task.moving_from:
                returning.last_pass(task, node, move.deadline, _mounted(task))
            else:
                for step in moving.STEPS[request.to]:
                    step(move)
    except (Problem, OSError) as error:
        log(f"the data is not moved: {(why := notes.printable(str(error)))}")
        return why
    return ""


def stop(task: Task) -> None:
    """Nothing is mounted when this returns. Raises Problem, OSError."""
    notes.remove(task, Started)
    for bind in reversed(binds(task)):
        unmounting.stop(bind)


def state(task: Task) -> tuple[Answer, str]:
    """For recovery, from the mount table. Raises Problem, OSError."""
    started = notes.read(task, Started)
    paths = [one for one in task.paths if not started or one not in started.waiting]
    answers = [probe.probe(bind) for bind in binds(replace(task, paths=paths))]
    expected = Answer.THERE if started and started.mounted else Answer.GONE
    for answer, why in answers:
        if answer != expected:
            return Answer.FAILED, why
    if started is None:
        return Answer.GONE, "the folders are not mounted"
    return Answer.THERE, "the folders are mounted" if started.mounted else "the originals are used"


def binds(task: Task) -> list[filesystem.Task]:
    """The bind mount of each folder."""
    return [
        filesystem.Task(
            mountpoint=mounts.resolve(path),
            device=task.stored(path),
            type=BIND,
            stop_timeout=task.stop_timeout,
        )
        for path in task.paths
    ]
