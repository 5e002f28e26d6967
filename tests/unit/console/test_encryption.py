"""A cluster that leaves loopback has TLS, however it is made."""

import shutil

import pytest

from holdfast.config.load import load
from holdfast.console.commands.init import bus_config, init
from holdfast.console.provision import credentials
from holdfast.console.provision.encryption import TlsMissing, has_tls

FILE = """
[cluster]
name = "shop"
voters = ["alpha", "beta", "witness"]
fencing = "lease-only"
[nodes.alpha]
address = "{0}1"
[nodes.beta]
address = "{0}2"
[witnesses.witness]
address = "{0}3"
"""
LOOPBACK = "127.0.0."


@pytest.fixture
def keys(tmp_path):
    return tmp_path / "keys"


@pytest.fixture
def write_file(tmp_path):
    def write(prefix, more=""):
        (tmp_path / "cluster.toml").write_text(FILE.format(prefix) + more.format(prefix))
        return tmp_path / "cluster.toml"

    return write


@pytest.mark.parametrize("prefix", ["10.0.0.", "fd00::", "host", LOOPBACK])
def test_a_new_cluster_has_tls_unless_it_is_on_loopback(write_file, keys, prefix):
    credentials.initialise(load(write_file(prefix)), keys)
    assert (keys / "beta/server.pem").exists() == (prefix != LOOPBACK)


def test_a_host_that_is_added_later_gets_its_certificates(write_file, keys):
    credentials.initialise(load(write_file("10.0.0.")), keys)
    credentials.initialise(load(write_file("10.0.0.", '[nodes.gamma]\naddress = "{0}4"')), keys)
    assert (keys / "gamma/server.pem").exists()


def test_a_repeated_init_does_not_need_the_authority(write_file, keys):
    cluster = load(write_file("10.0.0."))
    credentials.initialise(cluster, keys)
    shutil.rmtree(keys / "ca")
    assert credentials.initialise(cluster, keys) == []


def test_a_cluster_without_tls_cannot_leave_loopback_until_it_gets_it(write_file, keys, tmp_path):
    init(config=write_file(LOOPBACK), out=keys)
    config = write_file("10.0.0.")
    server = {"place": "beta", "secrets": keys / "beta", "store": tmp_path, "out": tmp_path / "bus"}
    for bundles in (False, True):
        with pytest.raises(TlsMissing):
            init(config=config, out=keys, bundles=bundles)
    with pytest.raises(TlsMissing):
        bus_config(config=config, **server)
    assert not has_tls(keys)
    assert not (tmp_path / "bus").exists()

    init(config=config, out=keys, bundles=True, tls=True)
    bus_config(config=config, **server)
    assert "tls {" in (tmp_path / "bus/routes.conf").read_text()
