"""The volumes of Windows are blocks like any others: NTFS outlives the host that wrote it."""

import pytest

from tests.lab import storages
from tests.lab.machines import need
from tests.lab.shop import EXT4, opened

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]
KINDS = {"replicated": storages.REPLICATED, "drbd": storages.drbd(), "san": storages.ISCSI}


@pytest.mark.parametrize("driver", KINDS)
def test_ntfs_survives_a_power_cut(tmp_path, driver):
    need("ntfs-3g", "mkfs.ntfs", "ntfsresize")
    with opened(tmp_path, KINDS[driver], EXT4.replace("ext4", "ntfs")) as shop:
        with shop.moving() as (owner, other):
            owner.cut_power()
        shop.writes(other)
        # The tools refuse what is mounted: they get a copy, made while nothing is written.
        other.run(
            """set -e
            pkill -STOP -f 'lab/writer[.]py'; sync /srv/orders/numbers
            dd if=/dev/holdfast/orders of=/tmp/copy bs=1M conv=sparse iflag=direct
            ntfsfix --no-action /tmp/copy
            ntfsresize --info --force /tmp/copy  # accounts for every cluster""",
            within=180,
        )
        assert int(other.run("ntfscat /tmp/copy numbers | wc -l")) > shop.ear.last(owner.name)
