"""Which node makes a snapshot or an export."""

from holdfast.client.snapshots import Survey
from holdfast.config.load import load
from holdfast.storage_replication.shell.snapshots.cuts import fitness
from holdfast.wire.images import ranked
from holdfast.wire.volumes import VolumePulse
from tests.support.documents import DOCS


def copy(role, standing="in_sync", differs=0):
    facts = {"role": role, "standing": standing, "differs": differs}
    return [VolumePulse(volume="orders", epoch=1, size=4096, **facts)]


def test_a_standby_comes_first_and_a_copy_that_differs_last():
    cluster = load(DOCS / "examples/compose/cluster.toml")
    copies = {
        "a": copy("replica", differs=1),
        "b": copy("primary"),
        "c": copy("replica", "behind"),
        "d": copy("replica"),
    }
    replies = {node: fitness(cluster, "shop", pulses) for node, pulses in copies.items()}
    assert ranked(replies) == ["d", "b", "a"]
    assert Survey(replies, ["e"]).sources("shop", "a") == ["a"]
    assert Survey(replies, ["e"]).sources("shop") == ["d", "b", "a"]
