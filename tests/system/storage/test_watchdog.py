"""Fencing is required and there is no power switch: the hosts need the kernel's watchdog."""

import pytest

from tests.system.storage import storages
from tests.system.storage.shop import CLUSTER, opened

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900), pytest.mark.part(2)]
# The first watchdog of such a kernel is its host's own, which is not there.
WATCHDOGS = """
[nodes.alpha.watchdog]
device = "/dev/watchdog1"
[nodes.beta.watchdog]
device = "/dev/watchdog1"
"""


def reach(host, storage):
    storages.ISCSI.reach(host, storage)
    host.run("modprobe softdog nowayout=0")


def test_a_blacklisted_driver_is_loaded_again_after_a_reboot(tmp_path):
    text = CLUSTER.replace("lease-only", "required") + WATCHDOGS
    with opened(tmp_path, storages.ISCSI._replace(reach=reach), cluster_file=text) as shop:
        _, standby = shop.settled()
        standby.cut_power()
        standby.boot()
        storages.ISCSI.reach(standby, shop.storage)
        lines = "blacklist softdog\noptions softdog nowayout=0"
        standby.run(f"mkdir -p /run/modprobe.d; echo '{lines}' >/run/modprobe.d/a.conf")
        standby.run("test ! -e /dev/watchdog1")
        shop.cluster.start(standby)
        shop.cluster.until(lambda now: all(one.lease_valid for one in now.nodes), "both are back")
        with shop.moving() as (owner, _):
            owner.cut_power()
