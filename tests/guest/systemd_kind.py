"""What every kind must do, of a unit under a real systemd."""

import subprocess
from collections.abc import Iterator

import pytest

from tests.guest.systemd_units import UNIT, install, state, systemctl
from tests.integration.test_kinds import (
    test_a_life,
    test_recovery_is_killed_in_the_middle_of_a_start,
    test_what_the_node_lacks_is_named_and_is_no_failed_stop,
)
from tests.support.kind_parts import Part

__all__ = [
    "test_a_life",
    "test_recovery_is_killed_in_the_middle_of_a_start",
    "test_what_the_node_lacks_is_named_and_is_no_failed_stop",
]


def invocation() -> str:
    """Which start of the unit runs."""
    words = ["systemctl", "show", "--property=InvocationID", "--value", UNIT]
    said = subprocess.run(words, capture_output=True, text=True, timeout=60).stdout.strip()
    return said if state() == "active" else ""


@pytest.fixture
def kind() -> str:
    return "systemd"


@pytest.fixture
def part() -> Iterator[Part]:
    install("ExecStart=/bin/sleep 1000")
    yield Part(
        f'unit = "{UNIT}"',
        invocation,
        lambda: systemctl("kill", "--signal=KILL", UNIT),
        absent='unit = "nothing"',
    )
    systemctl("stop", UNIT)
