"""The program that examines a machine: its facts, its clock and its firewall. It changes nothing.

It is a process of its own, here or over ssh, so that no probe delays the caller.
"""

import contextlib
import functools
import signal
import sys
import time

from holdfast.errors import HoldfastError
from holdfast.local import facts, knocks, step_runner
from holdfast.local.environment import clean_environment
from holdfast.local.facts import Endpoint, Facts, Plan
from holdfast.local.knocks import Attempt

PROGRAM = "holdfast.local.gatherer"
STEP_WITHIN, LIFETIME = facts.GATHER_WITHIN + 10.0, 180
_sockets = contextlib.ExitStack()


def clock() -> float:
    """Return the machine's wall time."""
    return time.time()


def listen(plan: Plan) -> list[Endpoint]:
    """Hold the plan's ports open until the process ends, unless a place is installed here."""
    return facts.listen(plan, _sockets)


def gather(plan: Plan) -> Facts:
    """Return the facts that the plan asks for."""
    return facts.gather(plan)


def watch(attempts: list[Attempt]) -> list[Attempt]:
    """Begin to watch for knocks, and return the attempts with the marks to knock with."""
    _watcher()
    return knocks.marked(attempts)


def arrivals(attempts: list[Attempt]) -> list[Attempt]:
    """Return the attempts, each with whether it has arrived since `watch`."""
    return _watcher().arrivals(attempts)


@functools.cache
def _watcher() -> knocks.Watch:
    return knocks.Watch(_sockets)


def started(place: str) -> contextlib.AbstractAsyncContextManager[step_runner.Runner]:
    """Start the program on this machine. Raises HoldfastError."""
    return step_runner.started(
        (sys.executable, "-P", "-m", PROGRAM),
        place,
        lambda reason: HoldfastError(f"no answer: {reason[-500:]}", place=place, cure=""),
        clean_environment(),
    )


if __name__ == "__main__":
    signal.alarm(LIFETIME)
    with _sockets:
        step_runner.serve([clock, listen, gather, watch, knocks.knock, arrivals])
