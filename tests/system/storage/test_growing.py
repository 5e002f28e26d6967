"""A larger `size` grows volumes and their file systems under a writer, with real kernels."""

import pytest

from tests.hosts.host import need
from tests.hosts.network import SAN
from tests.system.storage import storages
from tests.system.storage.cluster import KEPT
from tests.system.storage.shop import CLUSTER, EXT4, opened

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900), pytest.mark.part(2)]
MIB = 1 << 20
FIRST = {"orders": storages.MIB, "xfs": 304, "btrfs": 256}
"""MiB of each volume; the other two are about as small as their file systems allow."""


def _volume(type, port):
    members = "".join(
        f'members.{name} = {{{{ path = "{KEPT}/{type}.raw", port = {port}, '
        f'address = "10.9.{SAN}.{octet}" }}}}\n'
        for octet, name in enumerate(("alpha", "beta"), 1)
    )
    return f'[volumes.{type}]\ndriver = "replicated"\nsize = "{FIRST[type]}MiB"\n{members}'


def _resources(type):
    return (
        f'{type}-store = {{ kind = "volume", volume = "{type}" }}\n'
        f'{type} = {{ kind = "filesystem", volume = "{type}", mountpoint = "/srv/{type}", '
        f'type = "{type}" }}\n'
    )


def _reach(host, _):
    """alpha attaches with the kernel's nbd driver, beta with FUSE and a loop device."""
    if host.name == "beta":
        host.run("rm $(realpath $(command -v nbd-client))")


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("lab")


@pytest.fixture(scope="module")
def shop(folder):
    need("nbdfuse", "mkfs.xfs", "mkfs.btrfs")
    text = CLUSTER + _volume("xfs", 7789) + _volume("btrfs", 7790)
    files = EXT4 + _resources("xfs") + _resources("btrfs")
    with opened(
        folder, storages.REPLICATED._replace(reach=_reach), files, text, disk=1 << 30
    ) as made:
        yield made


def resized(folder, more):
    """A cluster file in which every volume is that many MiB larger than at first."""
    text = (folder / "cluster.toml").read_text()
    for size in FIRST.values():
        text = text.replace(f'size = "{size}MiB"', f'size = "{size + more} MiB"')
    (folder / "new.toml").write_text(text)
    return folder / "new.toml"


def sizes(host):
    """Bytes of each file system."""
    said = {name: host.run(f"stat -f -c '%b %S' /srv/{name}").split() for name in FIRST}
    return {name: int(blocks) * int(size) for name, (blocks, size) in said.items()}


def grown(before, after, more):
    """Part of the new space goes to the file system's own tables."""
    return all(0.8 * more * MIB <= after[name] - before[name] <= more * MIB for name in FIRST)


def starts(shop):
    return sum(1 for one in shop.ear.told if one.what == "began")


@pytest.mark.parametrize(("name", "device", "more"), [("alpha", "nbd", 32), ("beta", "loop", 64)])
def test_file_systems_grow_while_they_are_written(shop, folder, name, device, more):
    if shop.settled()[0].name != name:
        with shop.moving():
            shop.do("switchover shop")
    owner, _ = shop.settled()
    assert owner.run("findmnt -no SOURCE /srv/orders").startswith(f"/dev/{device}")
    before, started = sizes(owner), starts(shop)
    said = shop.do(f"config apply --yes {resized(folder, more)}")
    assert "and the file system on /srv/orders" in said
    assert grown(before, sizes(owner), 32), (before, sizes(owner), said)
    # More than there was room for before.
    owner.run(f"dd if=/dev/urandom of=/srv/orders/{name} bs=1M count={storages.MIB} conv=fsync")
    shop.writes(owner)
    assert starts(shop) == started


def test_a_growth_that_the_owner_misses_is_done_by_the_next(shop, folder):
    shop.settled()[0].run("cd /srv/orders; sha256sum alpha beta >sums; sync sums")
    with shop.moving() as (owner, other):
        before = sizes(owner)
        owner.cut_power()
        # `apply` refuses while a place counts as alive and does not reply.
        shop.cluster.until(lambda status: any(n.state != "alive" for n in status.nodes), "missed")
        said = shop.do(f"config apply --yes {resized(folder, 96)}")
    assert grown(before, sizes(other), 32), (before, sizes(other), said)
    assert "orruption" not in other.run("dmesg"), "the earlier growth was still in the log of XFS"
    shop.reboot(owner)
    with shop.moving() as (_, back):
        shop.do("switchover shop")
    assert grown(before, sizes(back), 32)
    back.run("cd /srv/orders; sha256sum --check sums")
    code, said = shop.cluster.holdfast(f"config apply --yes {resized(folder, 64)}")
    assert (code, "cannot shrink" in said) == (1, True), said
