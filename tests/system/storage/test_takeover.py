"""With each driver, the owner is lost under writes, again and again: no loss, no second writer."""

import os

import pytest

from tests.hosts.network import LAN, OTHER_SAN, SAN
from tests.system.storage import storages, stray
from tests.system.storage.shop import MOVED_WITHIN, opened

ROUNDS = range(int(os.environ.get("LAB_ROUNDS", "1")))
pytestmark = [pytest.mark.lab, pytest.mark.timeout(900 * len(ROUNDS)), pytest.mark.draw(2)]
DRIVERS = {
    "replicated": storages.REPLICATED,
    "fuse": storages.REPLICATED_BY_FUSE,
    "drbd": storages.drbd(),
    "iscsi": storages.ISCSI,
    "nfs4": storages.nfs(4.1),
    "nfs3": storages.nfs(3),
}
CHECK = """set -e
fsfreeze --freeze /srv/orders; trap 'fsfreeze --unfreeze /srv/orders' EXIT
e2fsck -fn /dev/holdfast/orders
"""


@pytest.fixture(
    scope="module",
    params=[pytest.param(name, marks=pytest.mark.xdist_group(name)) for name in DRIVERS],
)
def shop(request, tmp_path_factory):
    with opened(tmp_path_factory.mktemp("lab"), DRIVERS[request.param]) as made:
        yield made


def has_taken_over(shop, owner):
    """All is well again, the write that the old owner is refused works, and ext4 is clean."""
    assert shop.settled()[0] is owner, shop.account()
    owner.run(shop.kind.stray)
    if shop.kind.disk:
        owner.run(CHECK)


def test_the_owner_loses_power(shop):
    for _ in ROUNDS:
        with shop.moving() as (old, new):
            old.cut_power()
        shop.reboot(old)
        with stray.refused(old, shop.kind.stray, shop.tally):
            has_taken_over(shop, new)


def test_the_owner_is_cut_off(shop):
    for _ in ROUNDS:
        with shop.moving() as (old, new):
            old.unplug(LAN, SAN, OTHER_SAN)
        last = shop.ear.last(old.name)
        with stray.refused(old, shop.kind.stray, shop.tally):
            old.plug_in(LAN, SAN, OTHER_SAN)
            shop.kind.mend(old)
            has_taken_over(shop, new)
        assert shop.ear.last(old.name) == last, "two writers"
        old.run("while grep -q /srv/orders /proc/mounts; do sleep 1; done", within=MOVED_WITHIN)
