"""A volume that the kernel's DRBD replicates: hosts, cables, disks and operators fail."""

import pytest

from holdfast.storage_replication.core.drbd_config import HELPER
from tests.hosts.network import SAN
from tests.system.storage import storages
from tests.system.storage.shop import opened

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]
WRITE = "dd if=/dev/zero of=/dev/drbd0 bs=4k count=16 oflag=direct"


@pytest.fixture(scope="module")
def shop(tmp_path_factory):
    with opened(tmp_path_factory.mktemp("lab"), storages.drbd()) as made:
        yield made


def without_peer(shop):
    """The cable between the copies is cut, and the owner writes on."""
    owner, other = shop.settled()
    other.unplug(SAN)
    shop.shows("│ behind")
    shop.writes(owner)
    return owner, other


def test_a_switchover_leaves_a_secondary_that_takes_no_writes(shop):
    with shop.moving() as (owner, _):
        shop.do("switchover shop")
    assert "Read-only file system" in owner.does(WRITE)[1]


def test_the_device_and_its_file_system_grow_with_the_disks(shop):
    owner, other = shop.settled()
    code, said = shop.cluster.holdfast("volume resize orders")
    assert (code, "nothing to grow" in said) == (1, True), said
    before = int(owner.run("stat -f -c %b /srv/orders"))
    for host in (owner, other):
        storages.enlarge_disk(host, 2 * storages.MIB)
    assert "/srv/orders has grown" in shop.do("volume resize orders")
    assert int(owner.run("stat -f -c %b /srv/orders")) > 1.8 * before
    shop.writes(owner)
    shop.settled()


def test_a_copy_that_is_behind_is_promoted_by_an_operator_only(shop):
    owner, other = without_peer(shop)
    owner.cut_power()
    shop.cluster.until(lambda status: "--accept-loss" in str(status.groups), "held")
    assert other.run("drbdadm dstate orders").startswith("UpToDate"), "DRBD itself cannot know"
    assert other.does("drbdadm primary orders")[0] != 0
    shop.do(f"start shop --on {other.name} --accept-loss")
    shop.writes(other)

    # Both have written alone now.
    other.plug_in(SAN)
    shop.reboot(owner)
    shop.shows("│ split")
    code, said = shop.cluster.holdfast(f"volume resolve orders --discard {other.name}")
    assert (code, "is Primary" in said) == (1, True), said
    shop.do(f"volume resolve orders --discard {owner.name}")
    assert shop.settled()[0] is other
    shop.ear.told.clear()  # the operator gave those up


def test_a_survivor_whose_address_went_with_the_carrier_takes_over(shop):
    """On a direct cable, systemd-networkd removes the address when the peer goes off."""
    with shop.moving() as (owner, other):
        address = f"{other.address(SAN)}/24 dev eth{SAN}"
        owner.cut_power()
        other.run(f"ip address del {address}")

    other.cut_power()
    other.boot()
    other.run(f"ip address del {address}")
    shop.kind.reach(other, shop.storage)
    shop.cluster.start(other)
    shop.reboot(owner)
    shop.writes(other)
    shop.shows("not found on this host", "status --json")

    other.run(f"ip address add {address}")
    assert shop.settled()[0] is other


def test_a_handler_that_is_never_run_is_reported(shop):
    owner, _ = shop.settled()
    owner.run(f"printf /bin/false >{HELPER}")
    _, other = without_peer(shop)
    shop.shows("usermode_helper=/bin/false", "status --json")
    shop.shows("handler did not reach storage_replication", "status --json")
    owner.run(f"printf /sbin/drbdadm >{HELPER}")
    other.plug_in(SAN)
    assert shop.settled()[0] is owner


def test_a_typo_in_the_files_of_drbd_stops_nothing(shop):
    """It breaks `drbdadm`, through which the kernel runs the handler."""
    owner, _ = shop.settled()
    owner.run("echo 'resuorce other {' >/etc/drbd.d/other.res")
    _, other = without_peer(shop)
    shop.shows("other.res", "status --json")
    # The next problem replaces this one in the status, with no healthy moment between them.
    owner.run(f"printf /bin/false >{HELPER}; rm /etc/drbd.d/other.res")
    shop.shows("usermode_helper=/bin/false", "status --json")
    owner.run(f"printf /sbin/drbdadm >{HELPER}")
    other.plug_in(SAN)
    assert shop.settled()[0] is owner


def test_the_disk_of_the_owner_fails_and_is_replaced(shop):
    with shop.moving() as (owner, other):
        storages.set_disk(owner, storages.BROKEN)
    storages.set_disk(owner, storages.WELL)
    owner.run(f"blkdiscard --force --zeroout {storages.BACKING} && mkswap {storages.BACKING}")
    code, said = shop.cluster.holdfast(f"volume members add orders {owner.name}")
    assert (code, "holds data" in said) == (1, True), said
    shop.do(f"volume members add orders {owner.name} --overwrite")
    assert shop.settled()[0] is other


def test_who_keeps_the_device_open_is_named(shop):
    owner, _ = shop.settled()
    pid = owner.run("setsid sleep 600 </dev/drbd0 >/dev/null 2>&1 & echo $!").strip()
    # Without --force the request waits for the owner's preflight, which may outlast this timeout.
    _, said = shop.cluster.holdfast("stop shop --force --timeout 1")
    assert "still under way" in " ".join(said.split()), said
    shop.shows(f"open in sleep ({pid})", "events --json --group shop")
    owner.run(f"kill {pid}")
    shop.cluster.until(lambda status: status.groups[0].owner is None, "the stop is repeated")


def test_afterwards_the_copies_are_equal_and_clean_and_the_record_is_whole(shop):
    shop.cluster.holdfast("stop shop")
    stopped = shop.cluster.until(lambda status: status.groups[0].owner is None, "stopped")
    size = stopped.volumes[0].pulse.size
    sums = set()
    for host in (shop.alpha, shop.beta):
        host.run(
            f"dd if={storages.BACKING} of=/tmp/copy bs=1M iflag=direct,count_bytes count={size}"
        )
        host.run("e2fsck -fn /tmp/copy")
        sums.add(host.run("md5sum /tmp/copy"))
    assert len(sums) == 1
    shop.do("audit verify")
