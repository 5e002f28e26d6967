"""Starts, stops and probes the folders. A start first makes the move that was requested."""

import contextlib
import os
import time
from collections.abc import Iterator

from holdfast.kinds.filesystem import mounting, probe, unmounting
from holdfast.kinds.filesystem import task as filesystem
from holdfast.kinds.filesystem.probe import Answer
from holdfast.kinds.filesystem.programs import log
from holdfast.kinds.filesystem.task import BIND, Problem
from holdfast.kinds.folders import moving, returning
from holdfast.kinds.folders import task as notes
from holdfast.kinds.folders.task import Outcome, Request, Started, Task
from holdfast.local import mounts


def start(task: Task, node: str) -> None:
    """Each path leads to the data when this returns. Raises Problem, OSError."""
    request = notes.requested(task)
    # Taken first: if this start is killed, the next one only brings the service back.
    if request is not None and notes.remove(task, Request):
        problem = _move(task, node, request)
        notes.write(task, Outcome(side=moving.settle(task, node), problem=problem))
    mounted = _mount(task) if moving.settle(task, node) == "volume" else []
    notes.write(task, Started(mounted=mounted))


def _mount(task: Task) -> list[str]:
    """The mount points."""
    binds = _binds(task)
    for bind in binds:
        os.makedirs(os.path.dirname(bind.mountpoint), exist_ok=True)
        os.makedirs(bind.mountpoint, mode=0o700, exist_ok=True)
        mounting.start(bind)
    return [bind.mountpoint for bind in binds]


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
                return ""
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
    for bind in reversed(_binds(task)):
        unmounting.stop(bind)


def state(task: Task) -> tuple[Answer, str]:
    """For recovery, from the mount table. Raises Problem, OSError."""
    started, answers = notes.read(task, Started), [probe.probe(bind) for bind in _binds(task)]
    expected = Answer.THERE if started and started.mounted else Answer.GONE
    for answer, why in answers:
        if answer != expected:
            return Answer.FAILED, why
    if started is None:
        return Answer.GONE, "the folders are not mounted"
    return Answer.THERE, "the folders are mounted" if started.mounted else "the originals are used"


def _binds(task: Task) -> list[filesystem.Task]:
    return [
        filesystem.Task(
            mountpoint=mounts.resolve(path),
            device=os.path.normpath(f"{task.store}/{moving.FILES}{path}"),
            type=BIND,
            stop_timeout=task.stop_timeout,
        )
        for path in task.paths
    ]
