"""With each foreign driver, on hosts under systemd: a restart, a power cut, a shutdown."""

import pytest

from tests.hosts.host import need
from tests.system.storage import storages
from tests.system.storage.shop import opened

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900), pytest.mark.draw(1), pytest.mark.part(1)]
DRIVERS = {
    "drbd": storages.drbd(),
    "iscsi": storages.ISCSI,
    "nfs4": storages.nfs(4.1),
}
WRITER = "pgrep -f 'storage/writer[.]py'"


@pytest.fixture(scope="module", params=DRIVERS)
def shop(request, tmp_path_factory):
    need("systemctl", "dbus-daemon")
    folder = tmp_path_factory.mktemp("lab")
    with opened(folder, DRIVERS[request.param], systemd=True) as made:
        yield made


def test_the_writer_outlives_a_restart_of_the_storage_service(shop):
    owner, _ = shop.settled()
    writer = owner.run(WRITER)
    owner.run("systemctl restart holdfast@storage_replication")
    assert shop.settled()[0] is owner
    assert owner.run(WRITER) == writer


def test_the_owner_loses_power(shop):
    with shop.moving() as (old, new):
        old.cut_power()
    shop.reboot(old)
    assert shop.settled()[0] is new
    assert old.locks_memory("holdfast@recovery")


def test_the_owner_shuts_down(shop):
    with shop.moving() as (old, new):
        old.run("systemd-run --on-active=1 --timer-property=AccuracySec=1 systemctl poweroff")
    shop.writes(new)
    shop.shows(f"{old.name} is off: the machine is shutting down cleanly", "events --since all")
