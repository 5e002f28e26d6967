"""The epoch on an export, and orders that take longer than recovery waits for one answer."""

import asyncio

import pytest

from holdfast.ids import uuid7
from holdfast.storage_replication.drivers.base import VolumeProblem
from holdfast.storage_replication.drivers.nas import marks
from holdfast.storage_replication.epochs import Mark
from holdfast.storage_replication.under_way import UnderWay
from holdfast.structs import replace
from holdfast.wire import Acknowledged, VolumeOrder


def test_epochs_only_rise_and_each_has_one_owner(tmp_path):
    old, new = Mark(epoch=9, node="alpha"), Mark(epoch=10, node="beta")
    for mark in (old, new, new):
        marks.claim(tmp_path, mark, marked=False)
    with pytest.raises(VolumeProblem, match="beta activated it at epoch 10"):
        marks.confirm(tmp_path, old)
    for mark in (old, Mark(epoch=10, node="alpha")):
        with pytest.raises(VolumeProblem, match="beta"):
            marks.claim(tmp_path, mark, marked=True)
    assert [one.name for one in (tmp_path / ".holdfast").iterdir()] == ["10"]


def test_an_empty_folder_is_not_taken_for_a_volume_that_was_used(tmp_path):
    with pytest.raises(VolumeProblem, match="mounted on the server"):
        marks.claim(tmp_path, Mark(epoch=2, node="alpha"), marked=True)
    assert not any(tmp_path.iterdir())


async def test_a_repeated_order_is_carried_out_once_unless_another_came_between():
    done = []

    async def obey(order):
        done.append(order.action)
        return Acknowledged(ok=True)

    ids = dict.fromkeys(("intent", "incident", "cause", "boot"), uuid7())
    activate = VolumeOrder(action="activate", volume="v", node="alpha", epoch=1, **ids)
    release, orders = replace(activate, action="release"), UnderWay(obey)
    await asyncio.gather(*map(orders.answer, [release, release, activate, release]))
    await orders.answer(release)
    assert done == ["release", "activate", "release", "release"]
