"""An observed write is reported although its review was cut short.

The tests stand in for the kernel's events and for systemd, which need root.
"""

import asyncio
import errno
import os
import threading
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from holdfast.kinds.systemd import family
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local import fanotify, written
from holdfast.local.observer import Observer, Watch
from holdfast.local.stopping import end
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.shell.readiness import written_data
from holdfast.recovery.shell.readiness.written_data import WrittenData
from tests.support.waiting import until

PLAN = GroupPlan("mail", "alpha", "boot", {"unit": SystemdResource(unit="mail")}, moving=())


def no_fanotify():
    raise OSError(errno.ENOSYS, "Function not implemented")


@pytest.fixture
async def node(tmp_path, monkeypatch):
    monkeypatch.setattr(written_data, "_OBSERVER", Observer())
    monkeypatch.setattr(fanotify, "new_queue", no_fanotify)
    monkeypatch.setattr(written_data, "booted", lambda: True)
    monkeypatch.setattr(family, "of_daemons", AsyncMock(return_value=[]))
    monkeypatch.setattr(written, "CACHES", ())  # tmp_path lies in one
    monkeypatch.setattr(written, "LASTS", 0)
    tasks = []

    async def new_actor(phase="active", plan=PLAN):
        await end(*tasks)
        data = WrittenData(plan, lambda: phase, lambda: None)
        tasks.append(asyncio.create_task(data.run(tmp_path / "seen", asyncio.Event().wait)))
        await until(lambda: data.known)
        return data

    def write(name):
        (tmp_path / name).touch()
        written_data._OBSERVER.watches["mail", "unit"].note(str(tmp_path / name), wrote=True)

    yield SimpleNamespace(new_actor=new_actor, write=write, end=lambda: end(*tasks))
    await end(*tasks)


async def test_a_new_actor_reports_what_the_old_one_was_reviewing(node, monkeypatch):
    reviewing, replaced = threading.Event(), threading.Event()

    def lasting(files):
        if files:
            reviewing.set()
            assert replaced.wait(60)
        return list(files)

    monkeypatch.setattr(written, "lasting", lasting)
    monkeypatch.setattr(written_data, "REVIEW_EVERY", 0.01)
    await node.new_actor()
    node.write("letter")
    await until(reviewing.is_set)
    await node.end()
    replaced.set()
    assert "unit" in (await node.new_actor()).found


@pytest.mark.parametrize("name", ["letter", os.fsdecode(b"\xff")], ids=["plain", "not UTF-8"])
async def test_a_restarted_recovery_reports_what_was_not_reviewed(node, monkeypatch, name):
    old = await node.new_actor()
    node.write(name)
    await node.end()
    await old.store_unreviewed()
    assert not old.found
    monkeypatch.setattr(written_data, "_OBSERVER", Observer())
    assert "unit" in (await node.new_actor()).found


async def test_a_preflight_finds_what_was_just_written(node, monkeypatch):
    data = await node.new_actor()
    monkeypatch.setattr(written, "LASTS", 0.2)
    node.write("letter")
    assert not await data.catch_up(0.01)
    assert await data.catch_up(60)
    assert "unit" in data.found


@pytest.mark.parametrize("settled_by", ["deleting", "accepting"])
async def test_a_former_owner_reports_its_data_until_that_is_settled(
    node, monkeypatch, tmp_path, settled_by
):
    monkeypatch.setattr(written_data, "REVIEW_EVERY", 0.01)
    data = await node.new_actor()
    node.write("letter")
    await data.catch_up(60)
    moved_elsewhere = replace(PLAN, moving=(str(tmp_path),), storage=(str(tmp_path),))
    for plan in PLAN, moved_elsewhere:
        data = await node.new_actor("stopped", plan)
        assert "unit" in data.found

    if settled_by == "deleting":
        (tmp_path / "letter").unlink()
    else:
        unit = SystemdResource(unit="mail", local_data=[str(tmp_path)])
        data = await node.new_actor("stopped", replace(PLAN, resources={"unit": unit}))
    await until(lambda: not data.found)


def test_a_write_during_a_review_is_left_for_the_next():
    watch = Watch([])
    watch.note("/srv/a/one", wrote=True)
    watch.note("/srv/b/one", wrote=True)
    reviewed = watch.writes()
    watch.note("/srv/b/one", wrote=True)
    watch.forget(reviewed)
    assert watch.writes() == {"/srv/b": ["/srv/b/one"]}


async def test_an_observer_that_cannot_work_is_named_but_is_no_finding(node, caplog):
    data = await node.new_actor()
    assert "fanotify: Function not implemented" in data.unobserved
    assert data.unobserved in caplog.text
    assert not data.found
