"""The settings of nats-server's Go runtime that holdfast-bus.service has, for `holdfast up`."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

ENVIRONMENT = {"GOMAXPROCS": "1"}
TIMER_SLACK_NANOSECONDS = 1_000_000
_SLACK = Path("/proc/self/timerslack_ns")


@contextlib.contextmanager
def inherited() -> Iterator[dict[str, str]]:
    """What the main thread starts meanwhile has the timer slack. Yields the variables to add."""
    _set_slack(TIMER_SLACK_NANOSECONDS)
    try:
        yield ENVIRONMENT
    finally:
        _set_slack(0)  # the kernel's word for the default


def _set_slack(nanoseconds: int) -> None:
    with contextlib.suppress(OSError):  # it only saves wake-ups
        _SLACK.write_text(str(nanoseconds))
