"""The keys for a second site."""

import pytest

from holdfast.config.addressing import resources_on
from holdfast.errors import HoldfastError
from tests.unit.shared.config.test_volume_changes import BETA, FILES, cluster

SITE = (
    *("[nodes]", '[nodes]\nfar = { address = "10.1.0.1", distant = true }'),
    *(BETA, f"{BETA}\n{BETA.replace('beta', 'far')}"),
    *('nodes = ["alpha"]', 'nodes = ["alpha", "far"]'),
    FILES,
    'ip = { kind = "address", address = "10.0.0.9", interface = "a", address_on.far = "10.1.0.9" }',
)


def test_the_service_has_another_address_there():
    ip = cluster(*SITE).groups["db"].resources["ip"]
    found = [(one.address, one.interface) for one in map(ip.on_node, ["alpha", "far"])]
    assert found == [("10.0.0.9", "a"), ("10.1.0.9", None)]


@pytest.mark.parametrize(
    "check",
    [
        'kind = "postgresql", host = "IP"',
        'kind = "http", url = "http://IP:8080/up?from=10.0.0.9"',
        'kind = "command", command = ["ask", "-h", "IP", "10.0.0.91"]',
    ],
)
def test_checks_follow_the_address(check):
    def checks(written, node):
        keys = f'interface = "a", checks = [{{ {check.replace("IP", written)} }}]'
        return resources_on(cluster(*SITE, 'interface = "a"', keys).groups["db"], node)["ip"].checks

    assert checks("10.0.0.9", "far") == checks("10.1.0.9", "alpha") != checks("10.0.0.9", "alpha")


@pytest.mark.parametrize(
    ("old", "new", "said"),
    [
        ('"gamma"]', '"far"]', "such a host has no vote"),
        ('size = "1GiB"', 'size = "1GiB"\nmode = "async"', "synchronous within the main site"),
        ("address_on.far", "address_on.fra", "`fra` is not among the group's `nodes`"),
        ("10.1.0.9", "10.1.0.900", "address_on.far"),
    ],
)
def test_a_mistake_is_named(old, new, said):
    with pytest.raises(HoldfastError, match=said):
        cluster(*SITE, old, new)
