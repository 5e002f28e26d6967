"""An NFS server whose queue is longer than the probe's deadline has not failed."""

import pytest

from tests.hosts.network import SAN
from tests.system.storage import storages
from tests.system.storage.shop import opened

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900), pytest.mark.part(2)]


def test_an_import_over_a_slow_link_is_no_fault(tmp_path):
    nas = storages.nfs(3)
    # The defaults of a host with a fence device. A soft mount gives up by itself.
    volume = nas.volume.removeprefix(storages.PROBES).replace("timeout = 9", 'options = "hard"')
    with opened(tmp_path, nas._replace(volume=volume)) as shop:
        owner, _ = shop.settled()
        before = set(shop.do("events --since all").splitlines())
        with shop.storage.receiving_at(SAN, "1mbit"):
            dd = "dd if=/dev/zero of=/srv/orders/import bs=1M count=6 conv=fsync"
            assert owner.does(dd, within=300)[0] == 0, shop.account()
        shop.writes(owner)
        new = set(shop.do("events --since all").splitlines()) - before
        assert not [one for one in new if " is failed " in one or " resource_stopped " in one]
