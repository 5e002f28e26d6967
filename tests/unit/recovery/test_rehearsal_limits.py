"""A rehearsal that hangs, or whose record is unusable, holds nothing up."""

import asyncio
from types import SimpleNamespace

from holdfast.recovery.shell.rehearsals import job
from holdfast.recovery.shell.rehearsals.record import Content, Pending, Record
from tests.support.decider_world import cluster

PENDING = Pending(id="1", group="g0", incident="1")


async def test_an_order_goes_on_although_the_sandbox_is_never_seen_to_end(tmp_path, monkeypatch):
    monkeypatch.setattr(job, "GIVE_WAY_WITHIN", 0.01)
    hanging = job.Job(SimpleNamespace(state=tmp_path, place="beta"), PENDING)
    hanging.interrupt("a failover")
    await asyncio.wait_for(hanging.give_way(), 60)


async def test_the_time_limit_is_no_failure(tmp_path, monkeypatch):
    monkeypatch.setattr(job, "PREPARE_WITHIN", 0.0)
    late = job.Job(SimpleNamespace(state=tmp_path, place="beta"), PENDING)
    result = await late.perform(cluster(), "")
    assert (result.outcome, result.step) == ("interrupted", "prepare")
    assert "time limit" in result.reason


async def test_a_damaged_record_is_replaced_and_one_that_cannot_be_written_says_so(tmp_path):
    (tmp_path / "rehearsals.json").write_text('{"pending": 3')
    record = Record(tmp_path)
    assert record.content == Content()
    record.content.pending = PENDING
    assert await record.store() == ""
    assert Record(tmp_path).content.pending == PENDING
    assert "cannot be written" in await Record(tmp_path / "gone").store()
