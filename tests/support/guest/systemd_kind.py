"""What every kind must do, of a unit under a real systemd."""

import subprocess
from collections.abc import Iterator

import pytest

from tests.integration.test_kinds import (
    test_a_life,
    test_a_stop_is_confirmed_by_the_kernel,
    test_recovery_is_killed_in_the_middle_of_a_start,
    test_what_the_node_lacks_is_named_and_is_no_failed_stop,
)
from tests.support.guest.systemd_units import UNIT, install, state, systemctl
from tests.support.kind_parts import Deception, Part
from tests.support.waiting import gone

__all__ = [
    "test_a_life",
    "test_a_stop_is_confirmed_by_the_kernel",
    "test_recovery_is_killed_in_the_middle_of_a_start",
    "test_what_the_node_lacks_is_named_and_is_no_failed_stop",
]


def invocation() -> str:
    """Which start of the unit runs."""
    words = ["systemctl", "show", "--property=InvocationID", "--value", UNIT]
    said = subprocess.run(words, capture_output=True, text=True, timeout=60).stdout.strip()
    return said if state() == "active" else ""


def abandoned():
    """Stop a unit whose processes systemd does not kill; whether its process lives."""
    words = ["systemctl", "show", "--property=MainPID", "--value", "careless"]
    pid = int(subprocess.run(words, capture_output=True, text=True, timeout=60).stdout)
    systemctl("stop", "careless")
    return lambda: not gone(pid)


@pytest.fixture
def kind() -> str:
    return "systemd"


@pytest.fixture
def part() -> Iterator[Part]:
    install("ExecStart=/bin/sleep 1000")
    install("ExecStart=/bin/sleep 1000\nKillMode=none", "careless.service")
    yield Part(
        f'unit = "{UNIT}"',
        invocation,
        lambda: systemctl("kill", "--signal=KILL", UNIT),
        absent='unit = "nothing"',
        deception=Deception(abandoned, 'unit = "careless"'),
    )
    systemctl("stop", UNIT)
