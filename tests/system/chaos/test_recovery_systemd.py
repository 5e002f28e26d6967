"""The example units under a real systemd, in a guest: what people do to them ends no workload."""

import sys
from pathlib import Path

import pytest

from tests.support import systemd_boot
from tests.support.scheduling import RESTARTING, set_session_nice
from tests.support.systemd_guest import DONE

pytestmark = [
    pytest.mark.chaos,
    pytest.mark.timeout(300),
    pytest.mark.skipif(
        not systemd_boot.possible(), reason="needs root, user-mode-linux, systemd and dbus"
    ),
]
WITHIN = 240.0


def test_no_workload_ends_with_the_units(tmp_path: Path) -> None:
    command = [sys.executable, "-m", "tests.support.systemd_guest"]
    with systemd_boot.with_systemd(tmp_path, command) as guest:
        # The units' weight counts only inside the guest, which competes with other clusters.
        set_session_nice(guest.pid, RESTARTING)
        _, last = guest.seen(systemd_boot.ENDED, within=WITHIN)
        assert last == f"{systemd_boot.ENDED} 0", guest.console
        for words in DONE:
            assert guest.find(f"after `systemctl {words}` it runs"), guest.console
        assert guest.find("stopped, though su was killed")
