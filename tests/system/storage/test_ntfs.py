"""The volumes of Windows are blocks like any others: NTFS outlives the host that wrote it."""

import pytest

from tests.hosts.host import need
from tests.system.storage import storages
from tests.system.storage.shop import EXT4, opened

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900), pytest.mark.draw(1), pytest.mark.part(2)]
DISK, IMAGE = "/dev/holdfast/orders", "/srv/images/disk"
NTFS = EXT4.replace("ext4", "ntfs")
# On a NAS, the disk of a guest is a file.
NTFS_IN_A_FILE = f"""
[groups.shop.resources.files]
kind = "command"
start = "ntfs-3g {IMAGE} /srv/orders"
stop = "umount /srv/orders"
probe = ["sh", "-c", "grep -q /srv/orders /proc/mounts || exit 7"]
"""
NFS = storages.nfs(4.1)


def share_an_image(server):
    NFS.share(server)
    server.run(f"cd {storages.EXPORT} && truncate --size 64M disk && mkfs.ntfs -qFf disk")


KINDS = {
    "replicated": storages.REPLICATED,
    "drbd": storages.drbd(),
    "san": storages.ISCSI,
    "nas": NFS._replace(
        volume=NFS.volume.replace("/srv/orders", "/srv/images"),
        share=share_an_image,
        reach=lambda host, _: host.run("modprobe fuse; mkdir -p /srv/orders"),
    ),
}


@pytest.mark.parametrize("driver", KINDS)
def test_ntfs_survives_a_power_cut(tmp_path, driver):
    need("ntfs-3g", "mkfs.ntfs", "ntfsresize")
    kind = KINDS[driver]
    blocks, files = (DISK, NTFS) if kind.disk else (IMAGE, NTFS_IN_A_FILE)
    with opened(tmp_path, kind, files) as shop:
        with shop.moving() as (owner, other):
            owner.cut_power()
        shop.writes(other)
        # The tools refuse what is mounted: they get a copy, made while nothing is written.
        other.run(
            f"""set -e
            pkill -STOP -f 'storage/writer[.]py'; sync /srv/orders/numbers
            dd if={blocks} of=/tmp/copy bs=1M conv=sparse iflag=direct
            ntfsfix --no-action /tmp/copy
            ntfsresize --info --force /tmp/copy  # accounts for every cluster""",
            within=180,
        )
        assert int(other.run("ntfscat /tmp/copy numbers | wc -l")) > shop.ear.last(owner.name)
