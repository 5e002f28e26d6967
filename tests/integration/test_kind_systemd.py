"""Units under a real systemd, in a guest of its own."""

import sys
from pathlib import Path

import pytest

from tests.support import container_engine, systemd_boot

pytestmark = [
    pytest.mark.chaos,
    pytest.mark.timeout(300),
    pytest.mark.skipif(
        not systemd_boot.possible(), reason="needs root, user-mode-linux, systemd and dbus"
    ),
]


@pytest.mark.parametrize("tests", ["systemd_units.py", "systemd_kind.py", "systemd_stops.py"])
def test_units_are_started_watched_and_stopped(tests: str, tmp_path: Path) -> None:
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider"]
    said = systemd_boot.run(tmp_path, [*command, f"tests/guest/{tests}"], within=280)
    assert f"{systemd_boot.ENDED} 0" in said, said


@pytest.mark.skipif(not container_engine.possible(), reason="needs dockerd")
def test_units_that_run_containers(tmp_path):
    test_units_are_started_watched_and_stopped("systemd_containers.py", tmp_path)
