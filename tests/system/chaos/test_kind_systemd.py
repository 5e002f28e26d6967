"""Units under a real systemd, on a machine of its own."""

from pathlib import Path

import pytest

from tests.hosts.container import python_service, workbench

pytestmark = [pytest.mark.chaos, pytest.mark.timeout(1800)]
PYTEST = "-m pytest -q -p no:cacheprovider --tb=short"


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
    with workbench(tmp_path) as alpha:
        alpha.run(python_service(f"{PYTEST} tests/support/guest/{tests}"), within=500)
