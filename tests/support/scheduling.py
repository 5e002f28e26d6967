"""Shares of the processors. Linux divides them between sessions first (autogroup)."""

import contextlib
from pathlib import Path

LEASE_HOLDER = -3
"""Nice value of a service that must restart within its lease while other tests boot clusters."""
RESTARTING = -10
"""The same for a place whose services a test ends: the weight that the shipped units have."""


def set_session_nice(pid: int, nice: int) -> int:
    """Returns the earlier value. Changes nothing without autogroup, nor below 0 without root."""
    before = 0
    with contextlib.suppress(OSError, IndexError):
        file = Path(f"/proc/{pid}/autogroup")
        before = int(file.read_text().split()[-1])
        file.write_text(str(nice))
    return before
