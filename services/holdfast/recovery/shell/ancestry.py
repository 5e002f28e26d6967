"""Tracks which processes belong to each workload, while their parents are still alive.

Once a parent has died, nothing shows whose its children were. A control group makes that harmless,
but not every machine lets recovery create one, and systemd-logind moves what `su` starts into a
group of its own. So a thread polls the ancestry of processes. It reads the whole process table only
for a workload without a control group.
"""

import contextlib
import functools
import logging
import threading
from pathlib import Path

from holdfast import clock
from holdfast.local import cgroup, proctable, ticks
from holdfast.workloads import log_keeping, processes
from holdfast.workloads.deadman import DeadMan

EVERY = 1.0
SHARE = 0.01
"""Of a processor, at most: on a machine with very many processes it polls less often."""
_LOGINS = Path("/run/systemd/seats")
_log = logging.getLogger("holdfast.recovery")


class AncestryTracker:
    """Tells the dead man's switch whom what it holds consists of. Sees to their logs, too."""

    def __init__(self, dead_man: DeadMan, logs: Path) -> None:
        self._dead_man, self._logs = dead_man, logs
        self._ending = threading.Event()

    def start(self) -> None:
        """Begin to poll."""
        threading.Thread(target=self._run, name="follower", daemon=True).start()

    def close(self) -> None:
        """Stop polling."""
        self._ending.set()

    def _run(self) -> None:
        with contextlib.suppress(OSError):
            cgroup.sweep()
        pause = 0.0
        while not self._ending.wait(pause):
            began = clock.monotonic()
            try:
                self.poll()
                log_keeping.ensure(self._logs)
            except Exception:
                _log.exception("the workloads' processes cannot be followed; trying again")
            pause = max(ticks.until(EVERY), (clock.monotonic() - began) / SHARE)

    def poll(self) -> None:
        """Once."""
        everything = functools.cache(proctable.table)
        for token, workload in self._dead_man.all_held().items():
            if workload.cgroup is None or not workload.cgroup.populated():
                table = everything()
            elif _LOGINS.exists():
                table = processes.family(workload)
            else:
                continue
            found = processes.related(workload, table)
            self._dead_man.know(token, frozenset(found))
