"""A reboot under a real systemd, with the example units: groups first, in order, and a goodbye."""

import re
import sys
from pathlib import Path

import pytest

from tests.support import systemd_boot
from tests.support.waiting import until

pytestmark = [
    pytest.mark.chaos,
    pytest.mark.timeout(400),
    pytest.mark.skipif(
        not systemd_boot.possible(), reason="needs root, user-mode-linux, systemd and dbus"
    ),
]
WITHIN = 350.0


async def test_a_reboot_stops_the_groups_in_order_and_says_so(tmp_path: Path) -> None:
    def told() -> list[str]:
        console = (tmp_path / "console").read_text(errors="replace")
        return re.findall("workload (.*) is told to stop", console)

    command = [sys.executable, "-m", "tests.support.shutdown_guest"]
    with systemd_boot.with_systemd(tmp_path, command) as guest:
        _, line = guest.seen("guest: heard: the machine is shutting down", within=WITHIN)
        assert "web is stopped, resumable: True" in line
        await until(lambda: len(told()) >= 2, within=30, what="the console shows both stops")
    assert told() == ["server", "disk"]
