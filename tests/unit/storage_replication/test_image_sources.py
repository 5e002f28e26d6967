"""Which node makes a snapshot or an export."""

from holdfast.client.snapshots import Survey
from holdfast.config.load import load
from holdfast.storage_replication.shell.snapshots.cuts import rank, suspect
from holdfast.wire.images import SnapshotsReply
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
    assert rank(cluster, "shop", copies) == ["d", "b", "a"]
    replies = {
        "a": SnapshotsReply(suspect=suspect(cluster, "shop", copies["a"])),
        "b": SnapshotsReply(primary=True),
        "c": SnapshotsReply(unfit="not in sync"),
        "d": SnapshotsReply(),
    }
    assert Survey(replies, ["e"]).sources("shop") == ["d", "b", "a"]
