"""Works on the folders: `python -m holdfast.kinds.folders VERB`.

Recovery runs `start`, `stop`, `probe`, `holders`, `owners` and the verbs for originals. The console
runs the others, which print JSON. After a failure the last line is the reason.
"""

import os
import sys
from collections.abc import Callable

import msgspec

from holdfast.kinds.filesystem import holders, namespace
from holdfast.kinds.filesystem.probe import Answer
from holdfast.kinds.filesystem.programs import PATH, log, run
from holdfast.kinds.filesystem.task import Problem
from holdfast.kinds.folders import (
    adding,
    closing,
    copying,
    measuring,
    mounting,
    moving,
    owners,
    returning,
)
from holdfast.kinds.folders.task import TASK, Task, printable
from holdfast.local import disk_reserve


def _print(value: object) -> None:
    log(msgspec.json.encode(value).decode())


def _reserve(file: str) -> None:
    """Allocate a sparse copy of the volume, so that a full disk cannot fail the last pass."""
    if not os.path.isfile(file):
        return
    about = os.stat(file)
    # Checked first: an allocation that fails keeps what it got, and the disk may be the service's.
    if about.st_size - 512 * about.st_blocks > disk_reserve.room(file):
        raise Problem(f"the disk of {file} is too full for the volume: make room there")
    run("fallocate", "--keep-size", f"--length={about.st_size}", file)  # not every disk can


def _twice(live_pass: Callable[[], None]) -> None:
    try:
        live_pass()
    except copying.Incomplete:
        live_pass()


def _act(task: Task, verb: str, arguments: list[str]) -> int:
    match verb:
        case "start":
            mounting.start(task, os.environ.get("HOLDFAST_NODE", ""))
        case "stop":
            mounting.stop(task)
        case "holders":
            holders.report(*mounting.binds(task))
        case "measure" | "measure-linked":
            service = list(map(int, arguments))
            _print(measuring.measure(task.paths, service, follow=verb != "measure"))
        case "side":
            _print(moving.side(task, task.moving_from or arguments[0]))
        case "reserve":
            _reserve(arguments[0])
        case "copy":
            _twice(lambda: moving.live_pass(task, _print))
        case "copy-more":
            _twice(lambda: adding.live_pass(task, arguments[0], _print))
        case "copy-back":
            _twice(lambda: returning.live_pass(task, arguments[0], _print))
        case "measure-back":
            _print(returning.measure(task))
        case "prospect":
            _print(returning.prospect(task))
        case "remove-mount-points":
            returning.remove_mount_points(task)
        case "remove-store":
            returning.remove_store(task)
        case "owners":
            _print(owners.search(msgspec.json.decode(arguments[0], type=owners.Search)))
        case "close-originals":
            closing.close(task)
        case "search-originals":
            closing.search(arguments)
        case _:
            answer, why = mounting.state(task)
            log(why)
            return answer
    return Answer.THERE


def main(verb: str, *arguments: str) -> int:
    """The exit code, as of the commands of a `command` resource."""
    os.environ |= {"PATH": PATH, "LC_ALL": "C.UTF-8"}
    task = msgspec.json.decode(os.environ[TASK], type=Task)
    try:
        namespace.enter()
        os.chdir("/")
        return _act(task, verb, list(arguments))
    except Problem as error:
        log(printable(str(error)))
    except OSError as error:
        log(printable(f"{error.filename or task.store}: {error.strerror or error}"))
    return Answer.UNCLEAR if verb == "probe" else Answer.FAILED


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
