"""Three machines on two processors: the witness runs beside the host that has less to do.

The host that owns the group needs most of a processor on this kernel, and at 2 GHz all of it.
"""

import contextlib
import os
import threading
from collections import Counter
from pathlib import Path

from holdfast.local import proctable

PERIOD = 3.0
"""The seconds over which the hosts' needs are compared."""


@contextlib.contextmanager
def balanced(hosts, witness):
    """Keep moving the witness to the less busy processor, unless it has one of its own."""
    ended = threading.Event()
    thread = threading.Thread(target=_balance, args=(hosts, witness, ended), name="processors")
    if any(host.processor == witness.processor for host in hosts):
        thread.start()
    try:
        yield
    finally:
        ended.set()
        if thread.is_alive():
            thread.join(PERIOD * 10)


def _balance(hosts, witness, ended):
    before = {host: _demand(host) for host in hosts}
    while not ended.wait(PERIOD):
        now = {host: _demand(host) for host in hosts}
        needed = Counter()
        for host in hosts:
            # A kernel that has started anew counts from zero.
            needed[host.processor] += now[host] - (before[host] if before[host] <= now[host] else 0)
        before = now
        _move(witness, min(needed, key=needed.get))


def _demand(machine):
    """The nanoseconds for which a machine's kernel has run or waited to run; 0 if it is off."""
    try:
        running, waiting, _ = Path(f"/proc/{machine.pid}/schedstat").read_text().split()
    except (FileNotFoundError, ProcessLookupError):
        return 0
    return int(running) + int(waiting)


def _move(machine, processor):
    """Bind a machine's kernel and its processes, which are processes of this host, too."""
    if (kernel := machine.pid) is None:
        return
    with contextlib.suppress(ProcessLookupError):
        if os.sched_getaffinity(kernel) == {processor}:
            return
        os.sched_setaffinity(kernel, {processor})  # first, so that new processes inherit it
    for pid, process in proctable.table().items():
        if process.session == kernel:
            for thread in proctable.threads(pid):
                with contextlib.suppress(ProcessLookupError):
                    os.sched_setaffinity(thread, {processor})
