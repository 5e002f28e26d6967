"""A slow boot and a reboot under a real systemd, with the shipped units."""

import re

import pytest

from tests.hosts.container import python_service, workbench
from tests.support.waiting import until

pytestmark = [pytest.mark.chaos, pytest.mark.timeout(1800)]
LATER = {"nas", "storage", "drbd-graceful-shutdown", "guest", "machine-qemu", "docker-1"}


async def test_a_reboot_stops_the_groups_in_order_and_says_so(tmp_path):
    def console():
        return alpha.console

    def told():
        return re.findall("workload (.*) is told to stop", console())

    with workbench(tmp_path) as alpha:
        # It plays the other places: no shutdown stops it, and it is ordered against no unit.
        options = "-p DefaultDependencies=no -p StandardOutput=file:/dev/console"
        alpha.run(python_service("-m tests.support.shutdown_guest", options))
        await until(
            lambda: re.search(r"guest: heard|(?s:Traceback.*\n\S*Error)", console()), within=300
        )
        assert "shutting down cleanly; web is stopped, resumable: True" in console()
        await until(lambda: len(told()) >= 3 + len(LATER), within=60, what="all are stopped")
    assert told()[:3] == ["server", "container", "disk"]
    assert set(told()[3:]) == LATER
