"""A volume that Holdfast replicates, under ext4: hosts, kernels, cables and disks fail."""

import pytest

from tests.system.storage import storages
from tests.system.storage.shop import opened

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def shop(tmp_path_factory):
    with opened(tmp_path_factory.mktemp("lab"), storages.REPLICATED_DISKS) as made:
        yield made


def test_a_slow_disk_moves_nothing_and_loses_nothing_when_the_kernel_panics(shop):
    owner, other = shop.settled()
    storages.set_disk(other, storages.SLOW)
    shop.writes(owner)
    with shop.moving() as (still, _):
        assert still is owner
        owner.panic()
    storages.set_disk(other, storages.WELL)
    shop.reboot(owner)


def test_a_disk_that_fails_now_and_then_costs_its_copy_and_not_the_service(shop):
    owner, other = shop.settled()
    storages.set_disk(other, storages.FLAKY)
    shop.shows("holdfast.volume_disk_failed", "events --json --since all")
    shop.writes(owner)
