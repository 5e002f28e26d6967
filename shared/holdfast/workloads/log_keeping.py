"""Starts the log keeper, which outlives this service, while somebody writes to a log."""

import logging
import subprocess
import threading
from pathlib import Path

from holdfast.local.state_folder import locked
from holdfast.workloads import log_keeper, outliving

_log = logging.getLogger("holdfast.recovery")
_one_at_a_time = threading.Lock()
_started: dict[Path, subprocess.Popen[bytes]] = {}
"""Ours, by the folder they keep. One that ended is reaped when the next is needed."""


def ensure(logs: Path) -> None:
    """Start one for this folder if it is needed and none is there. Blocks for the disk."""
    with _one_at_a_time:
        ours = _started.get(logs)
        if (ours is not None and ours.poll() is None) or locked(logs / log_keeper.LOCK):
            return
        try:
            if any(map(log_keeper.written, log_keeper.logs_in(logs))):
                keeper = ["-I", "-S", log_keeper.__file__, str(logs)]
                _started[logs] = outliving.start(keeper, folder=logs, name="keeper", environment={})
        except OSError as error:
            _log.error("%s: the size of the logs there is not limited: %s", logs, error)
