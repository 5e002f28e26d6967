"""Readings of a machine's clocks for tests, and steps of the wall clock of the test's process."""

import time

import pytest

from holdfast.structs import replace
from holdfast.timing import Clocks

CLOCKS = Clocks(boot="first", monotonic=100.0, wall=1_767_225_600.0)
"""2026-01-01, 00:00 UTC."""


def later(seconds: float, step: float = 0.0) -> Clocks:
    """Return the reading so many seconds after `CLOCKS`, with a wall clock that was stepped."""
    return replace(CLOCKS, monotonic=CLOCKS.monotonic + seconds, wall=CLOCKS.wall + seconds + step)


def step_clock(monkeypatch: pytest.MonkeyPatch, seconds: float) -> None:
    """Set the wall clock of this process forward, or back for negative seconds."""
    before = time.time
    monkeypatch.setattr(time, "time", lambda: before() + seconds)
