"""An export of an NFS server: its owner loses power, or the way to it; or everybody does."""

import pytest

from tests.hosts.network import SAN
from tests.system.storage import storages
from tests.system.storage.shop import opened

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900), pytest.mark.draw(1), pytest.mark.part(1)]


@pytest.fixture(scope="module", params=[4.1, 3])
def shop(request, tmp_path_factory):
    with opened(tmp_path_factory.mktemp("lab"), storages.nfs(request.param)) as made:
        yield made


def test_an_owner_that_alone_loses_the_server_hands_over(shop):
    with shop.moving() as (owner, _):
        owner.unplug(SAN)
    assert "/srv/orders" not in owner.run("cat /proc/mounts")
    owner.plug_in(SAN)


def test_the_server_refuses_an_old_owner_that_goes_on_writing(shop):
    with shop.moving() as (owner, _):
        owner.run("""set -e; mkdir -p /tmp/stray
            set -- $(grep ' /srv/orders ' /proc/mounts)
            mount -t nfs -o "$4" "$1" /tmp/stray; touch /tmp/stray/x""")
        shop.do("switchover shop")
    assert all(owner.does("dd if=/etc/passwd of=/tmp/stray/x conv=fsync")[0] for _ in range(20))
    assert shop.storage.run(f"cat {storages.EXPORT}/x") == ""
    owner.run("umount /tmp/stray")


def test_a_server_that_nobody_reaches_moves_nothing(shop):
    owner, other = shop.settled()
    told = len(shop.ear.told)
    shop.storage.unplug(SAN)
    shop.cluster.until(lambda status: all(one.pulse.problem for one in status.volumes), "lost")
    shop.cluster.until(lambda status: "does not reach" in str(status.groups), "told")
    assert other.name not in {one.host for one in shop.ear.told[told:]}
    last = shop.ear.last(owner.name)
    shop.storage.plug_in(SAN)
    assert shop.ear.last(shop.settled()[0].name) > last


def test_an_export_without_its_data_is_not_used(shop):
    shop.settled()
    shop.do("stop shop")
    shop.storage.run(f"cd {storages.EXPORT} && mkdir ../away && mv .holdfast * ../away")
    shop.cluster.holdfast("start shop")
    shop.shows("is the file system mounted on the server?", "events --json")
    assert shop.storage.run(f"ls -A {storages.EXPORT}") == ""
