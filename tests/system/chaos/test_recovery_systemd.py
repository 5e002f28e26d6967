"""The example units under a real systemd: what people do to them ends no workload."""

from pathlib import Path

import pytest

from tests.hosts.container import python_service, workbench
from tests.support.systemd_guest import DONE

pytestmark = [pytest.mark.chaos, pytest.mark.timeout(1800)]


def test_no_workload_ends_with_the_units(tmp_path: Path) -> None:
    with workbench(tmp_path) as host:
        said = host.run(python_service("-m tests.support.systemd_guest"))
    for words in DONE:
        assert f"after `systemctl {words}` it runs" in said
    assert "stopped, though su was killed" in said
