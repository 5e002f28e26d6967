"""One thing has one resource, however it is spelled; a cluster that runs with a conflict starts."""

import json
import re

import pytest

from holdfast.applied.cluster_file import KEPT, Watched, in_use
from holdfast.config import claims
from holdfast.config.load import understood
from holdfast.config.problem import ConfigError
from holdfast.console.commands import config_check, init
from holdfast.console.config import validation

HEAD = """
cluster = { name = "shop", voters = ["alpha", "beta", "witness"], fencing = "lease-only" }
networks.san = {}
nodes.alpha = { address = "10.0.0.1", addresses.san = "fd00::1" }
nodes.beta = { address = "10.0.0.2", addresses.san = "fd00::2" }
witnesses.witness = { address = "10.0.0.3", addresses.san = "fd00::3" }
[volumes]
lun = { driver = "san", device = "/dev/disk/by-id/lun" }
nas = { driver = "nas", export = "filer:/nas", path = "/mnt/nas" }
[volumes.copied]
driver = "replicated"
size = "1GiB"
members.alpha = { path = "/dev/disk/by-id/copy", port = 7801, address = "10.1.0.1" }
members.beta = { path = "/dev/disk/by-id/copy", port = 7801 }
[volumes.mirror]
driver = "drbd"
device = "/dev/drbd0"
members.alpha = { path = "/dev/lower/mirror", port = 7802 }
members.beta = { path = "/dev/lower/mirror", port = 7802 }
"""
WWN = "600a098038303053453f463045727a47"


def resource(kind, **keys):
    pairs = ", ".join(f"{key} = {json.dumps(value)}" for key, value in keys.items())
    return f'{{ kind = "{kind}", {pairs} }}'


def ocf(agent, **parameters):
    return resource("ocf", agent=agent, **{f"parameters.{k}": v for k, v in parameters.items()})


def mount(point, device="filer:/export", **keys):
    return resource("filesystem", mountpoint=point, device=device, **keys)


def disks(one, other, **keys):
    return mount("/srv/a", one, **keys), mount("/srv/b", other, **keys)


def address(text):
    return resource("address", address=text)


def unit(name):
    return resource("systemd", unit=name)


def volume(name):
    return resource("volume", volume=name)


def group(name, *resources, nodes=("alpha", "beta")):
    lines = (f"resources.r{index} = {one}\n" for index, one in enumerate(resources))
    return f"[groups.{name}]\nnodes = {json.dumps(nodes)}\n{''.join(lines)}"


def refused(*groups):
    try:
        cluster = understood((HEAD + "".join(groups)).encode(), "file").cluster
    except ConfigError as error:
        found = error.problems
    else:
        found = claims.problems(cluster)
    assert all(re.search("is also|overlaps|own address", one.problem) for one in found), found
    return [one.key for one in found]


ANYWHERE = [
    (address("10.0.0.10/24"), address("10.0.0.10")),
    (address("2001:db8::a/64"), ocf("IPv6addr", ipv6addr="2001:DB8:0::A")),
    (address("10.0.0.10/24"), ocf("ocf:heartbeat:IPaddr2", ip="10.0.0.10")),
    (volume("lun"), volume("lun")),
    disks("/dev/disk/by-id/x", "/dev//disk/by-id/./x"),
    disks("/dev/disk/by-id/x", "/dev/disk/by-id/x-part1"),
    disks("UUID=12ab", "/dev/disk/by-uuid/12ab"),
    disks(f"/dev/disk/by-id/wwn-0x{WWN}", f"/dev/mapper/3{WWN}"),
]
ON_ONE_NODE = [
    (unit("shop"), unit("shop.service")),
    (unit("postgresql"), unit("postgresql@15-main")),
    (unit("srv-my\\x2dshop.mount"), mount("/srv/my-shop")),
    (mount("/srv/shop"), mount("/srv//shop/")),
    (mount("/srv/shop"), ocf("Filesystem", directory="/srv/shop", device="filer:/x")),
    (mount("/srv/{node}"), mount("/srv/alpha")),
    (volume("nas"), mount("/mnt/nas")),
    disks("/dev/sdb", "/dev/sdb1"),
    disks("/dev/my-vg/lv", "/dev/mapper/my--vg-lv"),
    (mount("/srv/a", "/dev/disk/by-label/a"), ocf("Filesystem", device="-L a", directory="/b")),
    (ocf("LVM-activate", vgname="vg"), ocf("LVM", volgrpname="vg")),
    (resource("container", name="db"), ocf("podman", name="db")),
    (resource("container", compose="/srv/shop/c.yaml"), resource("container", name="shop-db-1")),
    (
        resource("container", compose="/srv/Shop/c.yaml"),
        resource("container", compose="/opt/c.yaml", project="shop"),
    ),
    (resource("vm", domain="erp"), ocf("VirtualDomain", config="/etc/libvirt/qemu/erp.xml")),
]
IN_ONE_GROUP_ONLY = [
    (mount("/srv/shop"), mount("/srv/shop/logs")),
    (volume("nas"), mount("/mnt/nas/inner")),
    (volume("lun"), mount("/srv/a", "/dev/disk/by-id/lun-part1")),
    (volume("mirror"), mount("/srv/a", "/dev/drbd0")),
    (ocf("LVM-activate", vgname="vg"), mount("/srv/a", "/dev/vg/lv")),
    (unit("shop.socket"), unit("shop")),
    (mount("/a", "/dev/sdb", options="subvol=a"), mount("/b", "/dev/sdb", options="subvol=b")),
]
NO_CONFLICT = [
    (mount("/srv/shop"), mount("/srv/shop2")),
    disks("/dev/sdb1", "/dev/sdb2"),
    disks("/dev/sda", "/dev/sdaa"),
    disks("/dev/vg/a", "/dev/vg/b"),
    disks("/srv/folder", "/srv/folder", type="bind"),
    disks("//filer/share", "//filer/share", type="cifs"),
    disks("/dev/sdb", "/dev/sdb", options="ro"),
    disks("/dev/sdb", "/dev/sdb", type="gfs2"),
    (unit("redis-server"), unit("redis-server@cache")),
    (unit("db"), resource("container", name="db")),
    (ocf("LVM-activate", vgname="vg", lvname="a"), ocf("LVM-activate", vgname="vg", lvname="b")),
]


@pytest.mark.parametrize(
    ("pair", "verdicts"),
    [
        *((pair, (True, True, True)) for pair in ANYWHERE),
        *((pair, (True, True, False)) for pair in ON_ONE_NODE),
        *((pair, (False, True, None)) for pair in IN_ONE_GROUP_ONLY),
        *((pair, (False, False, False)) for pair in NO_CONFLICT),
    ],
)
def test_two_claims(pair, verdicts):
    together, two_groups, on_other_nodes = verdicts
    assert bool(refused(group("a", *pair))) == together
    for one, other in (pair, reversed(pair)):
        assert bool(refused(group("a", one), group("b", other))) == two_groups
    if on_other_nodes is not None:
        apart = group("a", pair[0], nodes=["alpha"]), group("b", pair[1], nodes=["beta"])
        assert bool(refused(*apart)) == on_other_nodes


def test_an_inner_mount_starts_after_the_outer_one():
    outer = mount("/srv/shop")
    assert refused(group("a", mount("/srv/shop/logs"), outer))
    assert not refused(group("a", mount("/srv/shop/logs", after=["r1"]), outer))


def test_the_disk_of_a_volume_is_mounted_once():
    by_name = resource("filesystem", volume="lun", mountpoint="/srv/a")
    assert not refused(group("a", volume("lun"), by_name))
    assert refused(group("a", volume("lun"), by_name, mount("/srv/b", "/dev/disk/by-id/lun")))


@pytest.mark.parametrize(
    "claim",
    [
        mount("/srv/a", "/dev/disk/by-id/copy"),
        mount("/srv/a", "/dev/disk/by-id/lun"),
        mount("/srv/a", "/dev/mapper/lower-mirror"),
        ocf("LVM-activate", vgname="lower"),
        *map(address, ["10.0.0.1/24", "10.0.0.3", "fd00:0::2/64", "10.1.0.1/24"]),
        ocf("IPaddr2", ip="10.0.0.2"),
    ],
)
def test_what_hosts_and_volumes_have_is_not_for_a_resource(claim):
    (key,) = refused(group("a", volume("copied"), volume("mirror"), claim, nodes=["alpha"]))
    assert key.startswith("groups.a.resources.r2.")


def test_the_address_of_a_host_name_is_the_hosts_own():
    head = HEAD.partition("[volumes]")[0].replace('"10.0.0.2"', '"localhost"')
    head = head.replace("networks.san = {}", "").replace(", addresses.san = ", " } #")
    text = head + group("a", ocf("IPaddr2", ip="127.0.0.1"))
    (problem,) = validation.claim_problems(understood(text.encode(), "file").cluster)
    assert "`nodes.beta.address`" in problem.problem


GOOD = HEAD + group("a", unit("shop"))
CONFLICT = GOOD + group("b", unit("shop.service"))
KEY = "groups.b.resources.r0.unit"


@pytest.fixture
def file(tmp_path):
    (tmp_path / "cluster.toml").write_text(CONFLICT)
    return tmp_path / "cluster.toml"


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "state/recovery").mkdir(parents=True)
    (tmp_path / "state/recovery/lock").touch()
    return tmp_path / "state/recovery"


def test_check_and_first_start_refuse_a_conflict(file, folder, capsys):
    assert config_check.check(file, json=True) == 2
    said = json.loads(capsys.readouterr().out)
    assert [one["key"] for one in said["problems"]] == said["claims"] == [KEY]
    with pytest.raises(ConfigError, match=KEY):
        in_use(file, "alpha", folder)
    with pytest.raises(ConfigError, match=KEY):
        init.init(config=file, out=folder / "keys")


@pytest.mark.parametrize("left", [f"recovery/{KEPT}", "recovery/alive", f"monitor/{KEPT}"])
def test_a_place_that_ran_with_a_conflict_starts_and_warns(file, folder, left, caplog):
    (folder.parent / left).parent.mkdir(exist_ok=True)
    (folder.parent / left).write_text(CONFLICT)
    used = in_use(file, "alpha", folder)
    assert (list(used.cluster.groups), used.problem) == (["a", "b"], "")
    assert KEY in caplog.text
    assert KEY in Watched(file, "alpha").problem()


def test_a_conflict_that_is_edited_into_the_file_is_not_taken_over(file, folder):
    (folder / KEPT).write_text(GOOD)
    used = in_use(file, "alpha", folder)
    assert list(used.cluster.groups) == ["a"]
    assert KEY in used.problem


def test_what_compose_runs_at_every_start_bears_a_conflict(file, tmp_path):
    keys = tmp_path / "keys"
    file.write_text(GOOD)
    init.init(config=file, out=keys)
    file.write_text(CONFLICT)
    assert init.init(config=file, out=keys) == 0
    where = {"store": tmp_path / "store", "out": tmp_path / "bus"}
    assert init.bus_config(config=file, place="alpha", secrets=keys / "alpha", **where) == 0
