"""Starts the log keeper, which outlives this service, while somebody writes to a log."""

import contextlib
import logging
import subprocess
import sys
import threading
from pathlib import Path

from holdfast.local import cgroup
from holdfast.local.state_folder import locked
from holdfast.workloads import log_keeper

_log = logging.getLogger("holdfast.recovery")
_one_at_a_time = threading.Lock()
_started: dict[Path, "subprocess.Popen[bytes]"] = {}
"""Ours, by the folder they keep. One that ended is reaped when the next is needed."""


def ensure(logs: Path) -> None:
    """Start one for this folder if it is needed and none is there. Blocks for the disk."""
    with _one_at_a_time:
        ours = _started.get(logs)
        if (ours is not None and ours.poll() is None) or locked(logs / log_keeper.LOCK):
            return
        try:
            if any(map(log_keeper.written, log_keeper.logs_in(logs))):
                _started[logs] = _start(logs)
        except OSError as error:
            _log.error("%s: the size of the logs there is not limited: %s", logs, error)


def _start(logs: Path) -> "subprocess.Popen[bytes]":
    started = subprocess.Popen(
        [sys.executable, "-I", "-S", log_keeper.__file__, str(logs)],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        cwd="/",
        env={},
        process_group=0,
    )
    with contextlib.suppress(OSError):  # else it is in that of this service
        cgroup.of(str(logs.absolute()), "keeper").enter(started.pid)
    return started
