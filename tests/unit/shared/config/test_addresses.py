"""Addresses that cannot be right are refused before a file is used, and by no service."""

from pathlib import Path

import pytest

from holdfast.config import addresses
from holdfast.config.load import load
from holdfast.config.problem import ConfigError
from holdfast.console.config import validation

FILE = """
[cluster]
name = "shop"
voters = ["alpha", "beta", "witness"]
fencing = "lease-only"
[nodes.alpha]
address = "ALPHA"
[nodes.beta]
address = "10.0.0.2"
[witnesses.witness]
address = "10.0.0.3"
"""

WRONG = {
    "10.0.0.1:4222": "`10.0.0.1`, and ports under `bus`",
    "[fd00::1]:4222": "`fd00::1`, and ports under `bus`",
    "10.0.0.1/24": "write `10.0.0.1`",
    "nats://10.0.0.1:4222": "write `10.0.0.1`",
    "http://fd00::1/": "write `fd00::1`",
    "https://u:p@alpha.example.org/x": "write `alpha.example.org`",
    "10.0.0.256": "four numbers",
    "10.0.0": "four numbers",
    "10.0.0.1, 10.1.0.1": "one address",
    "0.0.0.0": "the other places reach it by",
    "127.0.0.1": "the other places reach it by",
}


def written(tmp_path: Path, alpha: str) -> Path:
    path = tmp_path / "cluster.toml"
    path.write_text(FILE.replace("ALPHA", alpha))
    return path


@pytest.mark.parametrize(("address", "cure"), WRONG.items())
def test_what_can_be_no_address(tmp_path: Path, address: str, cure: str) -> None:
    path = written(tmp_path, address)
    load(path)
    with pytest.raises(ConfigError) as caught:
        load(path, new=True)
    (found,) = caught.value.problems
    assert (found.key, found.line) == ("nodes.alpha.address", 7)
    assert cure in found.cure


RIGHT = ["10.0.0.1", "fd00::1", "alpha", "alpha.example.org.", "pve_1", "fe80::1%eth0", "käse.de"]


@pytest.mark.parametrize("address", RIGHT)
def test_what_may_be_one(tmp_path: Path, address: str) -> None:
    load(written(tmp_path, address), new=True)


def test_a_place_is_reached_by_its_own_address(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"also the address of `nodes\.alpha`"):
        load(written(tmp_path, "10.0.0.2"))


WEAK = {
    '10.0.0.2"\nbus = {client_port = 1, route_port = 2, monitor_port = 3}#': "on one machine",
    "fd00::1": "an IPv4 address and alpha an IPv6 one",
}


@pytest.mark.parametrize(("alpha", "words"), WEAK.items())
def test_what_is_weak_is_told(tmp_path: Path, alpha: str, words: str) -> None:
    (told,) = addresses.weaknesses(load(written(tmp_path, alpha), new=True))
    assert words in told


def test_a_host_whose_name_is_a_loopback_address(tmp_path: Path) -> None:
    cluster = load(written(tmp_path, "alpha"), new=True)
    (found,) = validation.own_names(cluster, {"alpha": ["127.0.1.1"]})
    assert found.key == "nodes.alpha.address"
    assert "127.0.1.1" in found.problem
    for known in ({"alpha": ["10.0.0.1", "127.0.1.1"]}, {"alpha": []}, {}):
        assert not list(validation.own_names(cluster, known))
    assert list(validation.unknown_names({"alpha": []}))


def test_a_cluster_on_one_machine_may_use_its_names(tmp_path: Path) -> None:
    path = tmp_path / "cluster.toml"
    text = FILE.replace("ALPHA", "localhost").replace("10.0.0", "127.0.0")
    path.write_text(text)
    assert not list(validation.own_names(load(path, new=True), validation.resolve({"localhost"})))


def test_a_receiver_without_a_host(tmp_path: Path) -> None:
    path = written(tmp_path, "10.0.0.1")
    more = '[notifications.channels.x]\nkind = "webhook"\nurl = " https:///x"\n'
    path.write_text(path.read_text() + more)
    load(path)
    with pytest.raises(ConfigError, match="not a URL with a host"):
        load(path, new=True)
