"""Waiting for conditions that have no event of their own, with a deadline."""

import asyncio
from collections.abc import Callable
from pathlib import Path
from time import monotonic, sleep
from typing import TYPE_CHECKING

if TYPE_CHECKING:  # programs in guests use this module, too
    import pytest

POLL = 0.01
SLOWEST_POLL = 0.05


def gone(pid: int) -> bool:
    """Whether a process has ended; a zombie has."""
    try:
        state = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    except FileNotFoundError, ProcessLookupError:
        return True
    return state in "ZX"


def advance_loop(monkeypatch: pytest.MonkeyPatch, seconds: float) -> None:
    """Let a deadline of the running event loop pass without waiting for it."""
    loop = asyncio.get_running_loop()
    time = loop.time
    monkeypatch.setattr(loop, "time", lambda: time() + seconds)


async def until(condition: Callable[[], bool], *, within: float = 60.0, what: str = "") -> None:
    """Return as soon as `condition()` holds; fail after `within` seconds."""
    loop = asyncio.get_running_loop()
    began = loop.time()
    while not condition():
        waited = loop.time() - began
        assert waited < within, f"not within {within} s: {what or condition}"
        # Some conditions read all of /proc, and some waits last for a lease.
        await asyncio.sleep(min(POLL + waited / 50, SLOWEST_POLL))


def wait_for[T](
    condition: Callable[[], T], what: str | Callable[[], str], within: float, *, every: float = 0.25
) -> T:
    """Block until `condition()` is true, and return its result; fail after `within` seconds.

    A function as `what` is called only for the failure. Most conditions start a program, so they
    are tried only `every` so many seconds.
    """
    deadline = monotonic() + within
    while not (result := condition()):
        assert monotonic() < deadline, (
            f"not within {within:g} s: {what() if callable(what) else what}"
        )
        sleep(every)
    return result
