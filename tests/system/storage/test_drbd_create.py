"""`holdfast volume create` on DRBD, while the two kernels fail to connect at first."""

import subprocess

import pytest

from tests.hosts.network import SAN
from tests.system.storage import storages
from tests.system.storage.shop import MOVED_WITHIN, opened

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900), pytest.mark.part(2)]
GIVE_UP = """
until drbdadm cstate orders 2>&1 | grep -q 'WFConnection\\|Connecting'; do sleep 0.2; done
drbdadm disconnect orders
"""


def test_a_volume_is_created_although_drbd_gave_up_connecting(tmp_path):
    with opened(tmp_path, storages.drbd()._replace(create=False)) as shop:
        shop.cluster.until(lambda status: len(status.volumes) == 2, "told by both hosts")
        shop.beta.unplug(SAN)
        with shop.cluster.spawn("volume", "create", "orders", stdout=subprocess.PIPE) as create:
            shop.alpha.run(GIVE_UP, within=MOVED_WITHIN)
            shop.beta.plug_in(SAN)
            said, _ = create.communicate(timeout=MOVED_WITHIN)
        assert create.returncode == 0, said
        assert "socket-check-timeout" in shop.alpha.run("drbdsetup show orders")
        shop.settled()
