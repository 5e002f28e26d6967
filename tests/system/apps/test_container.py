"""What the other tests expect of a Debian container's disk."""

import pytest

from tests.hosts import images
from tests.hosts.container import DebianContainer
from tests.hosts.host import machines

pytestmark = [pytest.mark.apps, pytest.mark.timeout(900)]


def test_only_a_power_cut_loses_unsynced_writes(tmp_path):
    with machines(tmp_path, "alpha", kind=DebianContainer) as (host,):
        host.new_disk(images.minimal())
        host.boot()
        host.run("echo kept >synced; sync synced .; echo lost >unsynced")
        host.cut_power()
        host.boot()
        assert host.run("touch unsynced; cat synced unsynced") == "kept\n"

        host.run("echo kept >unsynced")
        host.shut_down(within=300)
        host.boot()
        assert host.run("cat unsynced") == "kept\n"

        host.loses_unsynced_writes = False
        host.run("echo again >unsynced")
        host.cut_power()
        assert "ssh" in host.journal()
        with host.disk_mounted() as root:
            assert (root / "root/unsynced").read_text() == "again\n"
