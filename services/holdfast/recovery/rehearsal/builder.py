"""Builds one sandbox, and stays as the parent of its process 1 until recovery hangs up."""

import contextlib
import os
import select
import shutil
import signal
import sys
from collections.abc import Callable
from pathlib import Path
from typing import NoReturn

import msgspec

from holdfast.errors import HoldfastError
from holdfast.kinds.filesystem import namespace
from holdfast.kinds.filesystem.task import Problem
from holdfast.local import pidfds
from holdfast.recovery.rehearsal import disks, isolation, tree, units
from holdfast.recovery.rehearsal.plan import Cannot, Plan, Reply
from holdfast.recovery.rehearsal.slice import Slice


def build(plan: Plan) -> None:
    """Its last reply says that the runner takes requests, or why it does not."""
    replies = os.dup(1)
    os.dup2(2, 1)  # what the kinds print is no reply

    def send(reply: Reply) -> None:
        os.write(replies, msgspec.json.encode(reply) + b"\n")

    try:
        lacking = _mount(plan, send)
        os.unshare(os.CLONE_NEWPID)
        if not (init := os.fork()):
            own_id = int(os.readlink("/proc/self"))  # still the host's /proc
            isolation.enter(plan)
            send(Reply(code=own_id, lines=lacking))
            os.dup2(replies, 1)
            isolation.become_init(plan)
    except Problem as error:
        send(Reply(problem=str(error)))
    except Cannot as error:
        send(Reply(cannot=str(error), cure=error.cure, problem=error.detail))
    except HoldfastError as error:
        send(Reply(cannot="a view cannot be attached", cure=error.cure, problem=error.problem))
    except OSError as error:
        send(Reply(cannot=f"the sandbox cannot be built: {error}"))
    else:
        os.close(replies)
        _supervise(init)


def _mount(plan: Plan, send: Callable[[Reply], None]) -> list[str]:
    namespace.enter()
    os.umask(0o022)
    groups = Slice(plan.id)
    groups.devices.enter(os.getpid())
    lacking = tree.build(plan)
    devices = disks.attach_all(plan)
    groups.sandbox.enter(os.getpid())
    Path("/proc/self/oom_score_adj").write_text("1000")
    for one in plan.mounts:
        send(Reply(step=f"mount {one.resource}"))
        disks.mount(plan, one, devices)
    disks.offer_sockets(plan)
    if plan.systemd and units.RUNTIME.is_dir():
        shutil.copytree(units.RUNTIME, plan.outside(str(units.RUNTIME)), symlinks=True)
    return lacking


def _supervise(init: int) -> NoReturn:
    waiting = select.poll()
    waiting.register(pidfds.of(init), select.POLLIN)
    waiting.register(sys.stdin, 0)  # only its end: the requests are the runner's
    waiting.poll()
    with contextlib.suppress(ProcessLookupError):
        os.kill(init, signal.SIGKILL)
    os.waitpid(init, 0)
    sys.exit()
