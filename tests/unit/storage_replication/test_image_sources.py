"""Which node makes a snapshot or an export, and which snapshot it must keep."""

import asyncio
from types import SimpleNamespace

import pytest

from holdfast.client.snapshots import Survey
from holdfast.config.load import load
from holdfast.storage_replication.shell.snapshots.cuts import fitness
from holdfast.storage_replication.shell.snapshots.keeper import Keeper
from holdfast.structs import replace
from holdfast.wire.images import DeleteSnapshot, SnapshotsRequest, ranked
from holdfast.wire.volumes import RestorePulse, VolumePulse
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


@pytest.mark.parametrize(("name", "needed"), [("friday", True), ("shop", False), ("a", False)])
async def test_an_unfinished_restore_protects_only_its_own_snapshot(name, needed, tmp_path):
    mark = RestorePulse(node="a", command="holdfast volume restore shop --on a --snapshot friday")
    pulse = VolumePulse(
        volume="orders", epoch=1, size=4096, role="replica", standing="in_sync", restore=mark
    )
    cluster = load(DOCS / "examples/compose/cluster.toml")
    rt = SimpleNamespace(
        cluster=cluster, place="a", state=tmp_path, outbox=SimpleNamespace(emit=[].append)
    )
    keeper = Keeper(rt, None, lambda: [pulse], {}.get)
    answer = await keeper.asked(DeleteSnapshot(group="shop", name=name, operator="ana"))
    assert ("restore needs it" if needed else "no such snapshot") in answer.problem


async def test_a_snapshot_is_listed_and_deleted_after_its_volume_is_removed(tmp_path):
    cluster = load(DOCS / "examples/compose/cluster.toml")
    volume = cluster.volumes["orders"]
    node, member = next(iter(volume.members.items()))
    members = {node: replace(member, path=str(tmp_path / "orders.raw"))}
    cluster = replace(cluster, volumes={"orders": replace(volume, members=members)})
    (folder := tmp_path / f"holdfast-snapshots/{node}/shop.friday").mkdir(parents=True)
    outbox = SimpleNamespace(emit=[].append)
    rt = SimpleNamespace(cluster=cluster, place=node, state=tmp_path, outbox=outbox)
    rt.spawn = lambda work, _: asyncio.create_task(work)
    await Keeper(rt, None, list, {}.get).asked(SnapshotsRequest())

    rt.cluster = replace(cluster, groups={}, volumes={})
    restarted = Keeper(rt, None, list, {}.get)
    (listed,) = (await restarted.asked(SnapshotsRequest(name="shop"))).snapshots
    assert listed.folder == str(folder)
    answer = await restarted.asked(DeleteSnapshot(group="shop", name="friday", operator="ana"))
    assert (answer.problem, folder.exists()) == ("", False)
