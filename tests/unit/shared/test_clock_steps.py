"""Waits outside of the notifier that must not depend on how the wall clock is set."""

import os
import time
from types import SimpleNamespace

import pytest

from holdfast import clock
from holdfast.recovery.core import rehearsals
from holdfast.recovery.shell.rehearsals.record import Record
from holdfast.storage_replication.shell.replicated.distant import DistantCopies
from holdfast.structs import replace
from holdfast.wire.rehearsals import Standing
from tests.support.clocks import CLOCKS, later, step_clock

DAY = 86_400.0
steps = pytest.mark.parametrize("step", [3 * DAY, -3 * DAY])


@steps
def test_two_readings_tell_a_step_from_the_time_that_has_passed(step: float) -> None:
    assert later(50, step).seconds_since(CLOCKS) == 50
    assert later(50, step).step_since(CLOCKS) == step
    assert replace(later(0, step), boot="second").step_since(CLOCKS) == min(0, step)


@steps
async def test_a_step_makes_no_rehearsal_due_also_across_a_restart(tmp_path, monkeypatch, step):
    record = Record(tmp_path)
    passed = record.now() - 3600
    last = Standing(outcome="passed", at=passed, passed_at=passed)
    record.content.groups["db"] = rehearsals.History(last=last)
    await record.store()
    step_clock(monkeypatch, step)
    record = Record(tmp_path)
    now, history = record.now(), record.content.groups["db"]
    assert not rehearsals.is_due(history, DAY, now, up_for=DAY)
    assert rehearsals.is_due(history, DAY, now + DAY - 3600, up_for=DAY)
    assert 3600 <= now - history.last.passed_at < 3660


@steps
def test_the_lag_of_a_distant_copy_depends_on_no_wall_clock(monkeypatch, step) -> None:
    copies = DistantCopies(SimpleNamespace(distant=["far"]), None)
    stamp = clock.wall_time_ago(100 + step)  # by the primary's clock
    member = SimpleNamespace(node="far", complete_at=stamp, rescue_loses=100.0)
    copies.hear(SimpleNamespace(members=[member]))
    copies.recall({"far": "2020-01-01T00:00:00Z"})
    step_clock(monkeypatch, 2 * step)
    assert 100 <= copies.losses()["far"] < 160
    assert copies.complete_at == {"far": stamp}


def test_a_file_from_the_future_is_no_sign_of_life(tmp_path) -> None:
    assert clock.changed_within(tmp_path, 60)
    os.utime(tmp_path, (0, time.time() + DAY))
    assert not clock.changed_within(tmp_path, 60)
