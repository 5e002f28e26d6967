"""Units under a real systemd, on a machine of its own."""

import os
import sys
from pathlib import Path

import pytest

from tests.system.lab.machines import machines, need
from tests.system.lab.system_container import SystemContainer

pytestmark = [pytest.mark.chaos, pytest.mark.timeout(600)]
PYTEST = f"{sys.executable} -m pytest -q -p no:cacheprovider --tb=short"


@pytest.mark.parametrize(
    "tests",
    [
        "systemd_units.py",
        "systemd_kind.py",
        "systemd_stops.py",
        "systemd_containers.py",
        "systemd_strays.py",
    ],
)
def test_units_are_started_watched_and_stopped(tests: str, tmp_path: Path) -> None:
    need("systemd-nspawn", "dbus-daemon", "pgrep", *["dockerd"] * ("containers" in tests))
    with machines(tmp_path, "alpha", kind=SystemContainer) as (alpha,):
        alpha.boot()
        alpha.run("systemctl start systemd-logind")
        alpha.run(f"cd {os.getcwd()}; {PYTEST} tests/support/guest/{tests}", within=500)
