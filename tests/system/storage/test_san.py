"""A disk of the data centre: its owner loses the way to it, or everybody does."""

import time
from collections.abc import Iterator

import pytest

from tests.system.storage import shared_disk, storages
from tests.system.storage.shop import Shop, opened

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900), pytest.mark.part(3)]
TOLD_WITHIN = 60.0


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    """The disk is reached by two paths."""
    with opened(tmp_path_factory.mktemp("lab"), storages.ISCSI) as made:
        yield made


def test_an_owner_that_alone_loses_the_disk_hands_over(shop: Shop) -> None:
    shop.shows("only this node may write")
    with shop.moving() as (owner, _):
        shared_disk.patience(owner, 5)
        owner.unplug(*shared_disk.NETWORKS)
    owner.plug_in(*shared_disk.NETWORKS)
    shared_disk.mend(owner)


def test_a_storage_that_nobody_reaches_moves_nothing_and_is_told_once(shop: Shop) -> None:
    owner, other = shop.settled()
    for one in (owner, other):
        shared_disk.patience(one, shared_disk.LONGEST_PATIENCE)
    refused = shop.refusals()
    shop.storage.unplug(*shared_disk.NETWORKS)
    try:
        deadline = time.monotonic() + TOLD_WITHIN
        while shop.refusals() == refused:
            assert time.monotonic() < deadline, "nobody says that the disk is lost"
    finally:
        shop.storage.plug_in(*shared_disk.NETWORKS)
    assert shop.settled()[0] is owner
    assert shop.refusals() == refused + 1
