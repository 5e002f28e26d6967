"""LVM on a shared disk: the volume group is active on one host, and follows its group."""

import pytest

from tests.system.storage import shared_disk, storages
from tests.system.storage.shop import opened

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900), pytest.mark.part(1)]
RESOURCES = """
[groups.shop.resources.lvm]
kind = "ocf"
agent = "LVM-activate"
parameters = { vgname = "shop", vg_access_mode = "system_id" }
start_timeout = 90
stop_timeout = 90
[groups.shop.resources.files]
kind = "filesystem"
device = "/dev/shop/orders"
mountpoint = "/srv/orders"
"""
# The machines have neither udev nor multipathd.
CONFIGURATION = """
global { system_id_source = "uname" }
activation { udev_sync = 0 udev_rules = 0 monitoring = 0 }
devices { global_filter = ["a|/dev/mapper/lab|", "r|.*|"] }
"""


def reach(host, storage):
    shared_disk.log_in(host, storage)
    host.run(f"echo '{CONFIGURATION}' >/etc/lvm/lvm.conf")


def prepare(host):
    host.run("""set -e
        vgcreate --setautoactivation n shop /dev/mapper/lab
        lvcreate --name orders --size 16M shop
        mkfs.ext4 -q /dev/shop/orders
        vgchange --activate n shop""")


def test_a_volume_group_is_active_on_its_owner_only(tmp_path):
    kind = storages.ISCSI._replace(reach=reach, prepare=prepare, tools=("lvm", *shared_disk.TOOLS))
    with opened(tmp_path, kind, RESOURCES) as shop:
        with shop.moving() as (old, _):
            shop.do("switchover shop")
        old.run("test ! -e /dev/shop/orders")
        assert "system ID" in old.does("vgchange --activate y shop")[1]
        with shop.moving() as (owner, _):
            owner.cut_power()
