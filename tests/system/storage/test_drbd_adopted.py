"""An operator's own resource, with protocol A and his data on it, is taken over as it is."""

import pytest

from tests.hosts.network import SAN
from tests.system.storage import storages
from tests.system.storage.shop import opened

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900), pytest.mark.part(1)]
VOLUME = """
driver = "drbd"
device = "/dev/drbd3"
resource = "r0"
protocol = "A"
accept_loss = true
members = { alpha = {}, beta = {} }
"""
FENCING = """
handlers { fence-peer "sh /run/holdfast/drbd/fence-peer"; }
disk { fencing resource-only; }
"""


def describe(host, more=""):
    host.run(f"""echo 'resource r0 {{
        protocol A; device /dev/drbd3; disk {storages.BACKING}; meta-disk internal; {more}
        on alpha {{ address 10.9.{SAN}.1:7790; }}
        on beta {{ address 10.9.{SAN}.2:7790; }}
    }}' >/etc/drbd.d/r0.res""")


def reach(host, _):
    storages.local_disk(host)
    describe(host)
    host.run("modprobe drbd && drbdadm create-md --force r0 && drbdadm up r0")


def prepare(alpha):
    alpha.run("""set -e
        drbdsetup wait-connect 3
        drbdadm new-current-uuid --clear-bitmap r0/0
        drbdadm primary r0
        mkdir /tmp/data; seq 1000 >/tmp/data/numbers; mkfs.ext4 -q -d /tmp/data /dev/drbd3""")


def test_it_is_adopted_once_it_is_safe_and_a_loss_is_on_record(tmp_path):
    kind = storages.Storage(VOLUME, storages.drbd().tools, reach=reach, prepare=prepare)
    with opened(tmp_path, kind) as shop:
        shop.shows("fencing resource-only", "volume status --json")
        for host in (shop.alpha, shop.beta):
            describe(host, FENCING)
        shop.shows("drbdadm adjust r0`", "volume status --json")
        assert shop.ear.told == []
        for host in (shop.alpha, shop.beta):
            host.run("drbdadm adjust r0")
        with shop.moving():
            assert shop.ear.told[0].number == 1000
            shop.shows("│ lagging")
            shop.do("switchover shop")
        assert "volume_loss_accepted" not in shop.do("events --since all")

        owner, other = shop.settled()
        owner.cut_power()
        shop.writes(other)
        shop.shows("volume_loss_accepted", "events --since all")


def test_a_new_resource_of_protocol_a_connects_and_hands_over(tmp_path):
    """The kernel checks protocol against fencing policy only when it connects."""
    with opened(tmp_path, storages.drbd("A")) as shop, shop.moving():
        shop.do("switchover shop")
