"""Stopping a process for a test that relies on its silence."""

import os
import signal

from holdfast.local import proctable
from tests.support.waiting import POLL, wait_for

STOPS_WITHIN = 60.0
_STOPPED = (b"T", b"Z", b"X", b"")  # a thread that has ended has no state


def freeze(pid):
    """Send SIGSTOP to a process, and return once all of its threads have stopped.

    The kernel hands the signal to one thread. Until that thread gets a processor, the others go on
    answering requests, which on a busy machine is long enough for a whole exchange.
    """
    os.kill(pid, signal.SIGSTOP)
    wait_for(lambda: _all_stopped(pid), f"process {pid} has stopped", STOPS_WITHIN, every=POLL)


def _all_stopped(pid):
    return all(proctable.thread_state(pid, thread) in _STOPPED for thread in proctable.threads(pid))
