"""Units under a real systemd, on a machine of its own."""

import os
import sys
from pathlib import Path

import pytest

from tests.lab.machines import machines, need
from tests.lab.system_container import SystemContainer
from tests.support import container_engine, systemd_boot

pytestmark = [pytest.mark.chaos, pytest.mark.timeout(600)]
PYTEST = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "--tb=short"]


@pytest.mark.parametrize("tests", ["systemd_units.py", "systemd_kind.py", "systemd_stops.py"])
def test_units_are_started_watched_and_stopped(tests: str, tmp_path: Path) -> None:
    need("systemd-nspawn", "dbus-daemon", "pgrep")
    with machines(tmp_path, "alpha", kind=SystemContainer) as (alpha,):
        alpha.boot()
        alpha.run("systemctl start systemd-logind")
        alpha.run(f"cd {os.getcwd()}; {' '.join(PYTEST)} tests/guest/{tests}", within=500)


@pytest.mark.skipif(
    not (systemd_boot.possible() and container_engine.possible()),
    reason="needs root, user-mode-linux, systemd, dbus and dockerd",
)
def test_units_that_run_containers(tmp_path: Path) -> None:
    """With a kernel of its own: the engine cannot run in a container."""
    said = systemd_boot.run(tmp_path, [*PYTEST, "tests/guest/systemd_containers.py"], within=500)
    assert f"{systemd_boot.ENDED} 0" in said, said
