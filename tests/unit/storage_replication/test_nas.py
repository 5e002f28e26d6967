"""The epoch on an export, and orders that take longer than recovery waits for one answer."""

import asyncio
import json

import pytest

from holdfast.config.load import understood
from holdfast.config.problem import ConfigError
from holdfast.config.volumes import NFS_RECOVERY
from holdfast.ids import uuid7
from holdfast.kinds.filesystem.task import TASK
from holdfast.storage_replication.core.epochs import Mark
from holdfast.storage_replication.service import OrdersInProgress
from holdfast.storage_replication.shell.drivers import driver_for, nas
from holdfast.storage_replication.shell.drivers.base import VolumeProblem
from holdfast.structs import replace
from holdfast.wire import Acknowledged, VolumeOrder

FILE = """
cluster = {{ name = "c", voters = ["a", "b", "w"], fencing = "lease-only" }}
witnesses.w.address = "10.0.0.3"
[nodes.b]
address = "10.0.0.2"
[nodes.a]
address = "10.0.0.1"
{node}
[volumes.v]
driver = "nas"
export = "filer:/v"
path = "/srv/v"
{keys}
[groups.g]
nodes = ["a", "b"]
resources.store = {{ kind = "volume", volume = "v" }}
"""


def test_epochs_only_rise_and_each_has_one_owner(tmp_path):
    old, new = Mark(epoch=9, node="alpha"), Mark(epoch=10, node="beta")
    for mark in (old, new, new):
        nas.claim_mark(tmp_path, mark, marked=False)
    with pytest.raises(VolumeProblem, match="beta activated it at epoch 10"):
        nas.confirm_mark(tmp_path, old)
    for mark in (old, Mark(epoch=10, node="alpha")):
        with pytest.raises(VolumeProblem, match="beta"):
            nas.claim_mark(tmp_path, mark, marked=True)
    assert [one.name for one in (tmp_path / ".holdfast").iterdir()] == ["10"]


@pytest.mark.parametrize(
    ("node", "keys", "mode"),
    [
        ('fence = [{ agent = "fence_dummy" }]', "", "hard"),
        ("watchdog = {}", "", "hard"),
        ("", "", "soft"),
        ("", 'options = "noatime,hard"', "hard"),
        ("watchdog = {}", "timeout = 30", "soft"),
        ("watchdog = {}", 'options = "soft"', "soft"),
        ("watchdog = {}", 'options = "softerr"', "softerr"),
        ("watchdog = {}", 'timeout = 60\noptions = "hard"', "hard"),
    ],
)
def test_a_mount_is_hard_where_a_fence_can_end_it_unless_the_file_asks_for_errors(node, keys, mode):
    cluster = understood(FILE.format(node=node, keys=keys).encode(), "file").cluster
    made = driver_for("v", cluster.volumes["v"], cluster, "a")
    options = json.loads(made._mount.environment[TASK])["options"].split(",")
    assert [one for one in options if one in NFS_RECOVERY] == [mode]


def test_hard_and_soft_together_are_refused():
    with pytest.raises(ConfigError, match="`hard` contradicts `soft`"):
        understood(FILE.format(node="", keys='options = "soft,hard"').encode(), "file")


def test_an_empty_folder_is_not_taken_for_a_volume_that_was_used(tmp_path):
    with pytest.raises(VolumeProblem, match="mounted on the server"):
        nas.claim_mark(tmp_path, Mark(epoch=2, node="alpha"), marked=True)
    assert not any(tmp_path.iterdir())


async def test_a_repeated_order_is_carried_out_once_unless_another_came_between():
    done = []

    async def obey(order):
        done.append(order.action)
        return Acknowledged(ok=True)

    ids = dict.fromkeys(("intent", "incident", "cause", "boot"), uuid7())
    activate = VolumeOrder(action="activate", volume="v", node="alpha", epoch=1, **ids)
    release, orders = replace(activate, action="release"), OrdersInProgress(obey)
    await asyncio.gather(*map(orders.answer, [release, release, activate, release]))
    await orders.answer(release)
    assert done == ["release", "activate", "release", "release"]
