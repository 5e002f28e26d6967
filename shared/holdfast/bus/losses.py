"""Makes a lost message a problem of its machine, which fails `status` and is notified.

The service that lost it writes a file into the machine's state folder, because the bus is what has
just failed. The monitor reports that file as the probe `messages`; on a witness, the decider does.
"""

import contextlib
import math
from pathlib import Path

from holdfast import clock

SHOWN_FOR = 60.0
"""Seconds for which the last loss is reported."""
WRITE_EVERY = 5.0
_SUFFIX = ".lost-message"


class Losses:
    """The record of one service. A restart of the service clears it."""

    def __init__(self, state: Path, service: str) -> None:
        self._file, self._written_at = state / f"{service}{_SUFFIX}", -math.inf
        with contextlib.suppress(OSError):
            self._file.unlink()

    def note(self, subject: str, kind: str) -> None:
        """Record that a message was lost. `kind` is that of its `message_rejected` event."""
        if (now := clock.monotonic()) - self._written_at >= WRITE_EVERY:
            self._written_at = now
            with contextlib.suppress(OSError):  # the probes `disk` and `files` report that
                self._file.write_text(f"{kind}, on {subject}")
                self._file.chmod(0o644)


def describe_loss(state: Path, machine: str) -> str:
    """Describe a recent loss on this machine, with the remedy; empty if there was none."""
    for file in sorted(state.glob(f"*{_SUFFIX}")):
        with contextlib.suppress(OSError):
            if clock.changed_within(file, SHOWN_FOR):
                service, what = file.name.removesuffix(_SUFFIX), file.read_text(errors="replace")
                return (
                    f"{service} on {machine} has lost a message ({what}): see `journalctl --unit "
                    f"holdfast@{service}` or its container's log, run one version on every "
                    "machine, and restart that service"
                )
    return ""
