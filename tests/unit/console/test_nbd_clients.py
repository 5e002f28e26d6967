"""`nbd_clients` in the cluster file, and the certificates that it names."""

import msgspec
import pytest

from holdfast.config import live, volume_check
from holdfast.config.model import ClusterFile
from holdfast.console.provision import nbd_clients
from holdfast.console.provision.credentials import initialise
from holdfast.errors import HoldfastError
from holdfast.keys import pins


def cluster(**keys) -> ClusterFile:
    members = {"alpha": {"path": "/a", "port": 7000, "nbd_port": 10809}}
    return msgspec.convert(
        {
            "cluster": {"name": "c", "voters": ["alpha", "beta", "w"]},
            "nodes": {"alpha": {"address": "10.0.0.1"}, "beta": {"address": "10.0.0.2"}},
            "witnesses": {"w": {"address": "10.0.0.3"}},
            "volumes": {"v": {"driver": "replicated", "size": "1MiB", "members": members, **keys}},
        },
        ClusterFile,
    )


def test_only_names_that_a_certificate_can_bear_are_accepted():
    named = cluster(nbd_clients=["beta", "w", "reader", "operator@ann", "nbd@x", "backup", "nbd@"])
    found = [one for one in volume_check.problems(named) if one.key == "volumes.v.nbd_clients"]
    assert [one.problem.split()[0] for one in found] == ["'backup'", "'nbd@'"]


def test_a_change_of_the_clients_needs_no_restart():
    before, after = (
        live.read_at_start(one, "alpha", "storage_replication")
        for one in (cluster(), cluster(nbd_clients=["beta"]))
    )
    assert live.needing_restart(before, after) == []


def test_a_removed_certificate_never_counts_again(tmp_path):
    initialise(cluster(), tmp_path, tls=True)
    client = nbd_clients.holder("backup")
    assert [nbd_clients.add(tmp_path, client) for _ in range(2)] == [True, False]
    assert (tmp_path / client / "client.key").stat().st_mode & 0o777 == 0o600
    pin = pins.pin_of((tmp_path / client / "client.pem").read_bytes())
    assert pins.read(tmp_path / "alpha").counts(client, pin)
    assert [nbd_clients.remove(tmp_path, client) for _ in range(2)] == [True, False]
    assert nbd_clients.listed(tmp_path) == []
    nbd_clients.add(tmp_path, client)
    assert not pins.read(tmp_path / "alpha").counts(client, pin)


@pytest.mark.parametrize("name", ["", "../alpha", "a b", "a\n", "x" * 33])
def test_a_bad_name_is_refused(name):
    with pytest.raises(HoldfastError, match="is not a name"):
        nbd_clients.holder(name)
