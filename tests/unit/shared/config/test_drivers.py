"""Volumes of DRBD and of an NFS server in the cluster file: each mistake, and its cure."""

import pytest

from holdfast.config.load import load
from holdfast.config.problem import ConfigError
from holdfast.recovery.core.plan import plans
from tests.unit.shared.config.test_volumes import GOOD

BOTH = f"""{GOOD}
[groups.shop.resources.share]
kind = "volume"
volume = "uploads"

[volumes.orders]
driver = "drbd"
device = "/dev/drbd0"
members.alpha = {{ path = "/dev/vg/orders", port = 7788 }}
members.beta = {{ path = "/dev/vg/orders", port = 7788 }}

[volumes.old]
driver = "drbd"
device = "/dev/drbd1"
resource = "r0"
members = {{ alpha = {{}}, beta = {{}} }}

[volumes.uploads]
driver = "nas"
export = "[fd00::1]:/vol/uploads"
path = "/srv/uploads"
version = 3
"""


def loaded(tmp_path, text):
    (tmp_path / "cluster.toml").write_text(text)
    return load(tmp_path / "cluster.toml")


def test_an_export_is_given_the_time_to_be_unmounted_without_its_server(tmp_path):
    cluster = loaded(tmp_path, BOTH)
    assert cluster.volumes["uploads"].server == "fd00::1"
    resources = plans(cluster, "alpha", "boot")["shop"].resources
    assert (resources["store"].stop_timeout, resources["share"].stop_timeout) == (10, 240)


@pytest.mark.parametrize(
    ("old", "new", "key", "said"),
    [
        ("/dev/drbd0", "/dev/drbd/by-res/r0", "orders.device", "by its number"),
        ("/dev/drbd1", "/dev/drbd0", "old.device", "belongs to volume `orders`"),
        ('"r0"', '"orders"', "old.resource", "belongs to volume `orders`"),
        ("7788", "7801", "orders.members.alpha.port", "volumes.data"),
        (", port = 7788", "", "orders.members.alpha", "give both"),
        ("/dev/vg/orders", "/srv/orders.raw", "orders.members.alpha.path", "not a block device"),
        ("alpha = {}", "alpha = { port = 1 }", "old.members.alpha", "remove `resource`"),
        (", beta = {}", "", "old.members", "2"),
        ("beta = {}", "betta = {}", "old.members.betta", "did you mean `beta`"),
        ('"r0"', '"r0"\naccept_loss = true', "old.accept_loss", "protocol A"),
        ("[fd00::1]:", "", "uploads.export", "server:/path"),
        ("[fd00::1]:", "nfs://filer", "uploads.export", "server:/path"),
        ("/srv/uploads", "/", "uploads.path", "belongs to the system"),
        ("version = 3", "version = 2", "uploads.version", "4.1"),
        ("version = 3", 'options = "noatime,timeo=5"', "uploads.options", "set `timeout`"),
    ],
)
def test_a_mistake_is_named(tmp_path, old, new, key, said):
    with pytest.raises(ConfigError) as refused:
        loaded(tmp_path, BOTH.replace(old, new, 1))
    assert f"volumes.{key}" in str(refused.value)
    assert said in str(refused.value)
