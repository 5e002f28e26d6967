"""Changing a volume's record when answers are lost, late or refused."""

import asyncio

import pytest

from holdfast.bus.errors import BusTimeout
from holdfast.storage_replication.core import membership, transitions
from holdfast.storage_replication.core.transitions import ChangeRefused
from holdfast.storage_replication.shell import record_store
from holdfast.storage_replication.shell.record_store import ChangeUnknown, RecordStore
from holdfast.storage_replication.shell.reports import set_changed
from holdfast.volumes import VolumeRecord
from tests.support.volume_bucket import FIRST, Bucket


async def opened(bucket: Bucket, tell=lambda _draft: None) -> RecordStore:
    register = RecordStore(bucket, lambda _record: None, tell)  # type: ignore[arg-type]
    await register.run()
    return register


def promoted(record: VolumeRecord) -> VolumeRecord:
    return transitions.promote(record, "alpha", 1, set(), "").record


@pytest.mark.parametrize("written", [True, False])
async def test_a_lost_answer_is_made_sure_of_by_another_write(written: bool) -> None:
    bucket = Bucket(lose=1, writes=written)
    register = await opened(bucket)
    assert await register.change("v", promoted, within=20) == bucket.record
    assert (bucket.record.epoch, bucket.tried) == (1, 3 if written else 2)


@pytest.mark.parametrize(("lost", "written"), [(0, True), (1, True), (2, False)])
async def test_a_change_is_told_once_under_the_id_that_was_stored(lost: int, written: bool) -> None:
    bucket, told = Bucket(lose=lost, writes=written), []
    register = await opened(bucket, told.append)
    for _ in range(2):  # the second changes nothing
        await register.change(
            "v",
            promoted,
            within=20,
            owes=lambda _, after: set_changed(after, "alpha", "promoted", "alpha", None),
        )
    assert len(told) == 1
    assert [told[0].id] == bucket.owed


async def test_without_any_answer_nothing_is_claimed() -> None:
    register = await opened(Bucket(lose=1000, writes=False))
    with pytest.raises(ChangeUnknown, match="no answer"):
        await register.change("v", promoted, within=0.3)


async def test_what_others_wrote_meanwhile_is_heeded() -> None:
    bucket = Bucket()
    register = await opened(bucket)
    bucket.record = transitions.promote(FIRST, "alpha", 7, set(), "").record
    bucket.revision = 9
    with pytest.raises(ChangeRefused, match="epoch 1 is past"):
        await register.change("v", promoted, within=20)


async def test_a_volume_is_created_once() -> None:
    bucket = Bucket()
    register = await opened(bucket)
    other = membership.create("v", "other", 1 << 20, ["alpha"], "alpha")
    with pytest.raises(ChangeRefused, match="exists already"):
        await register.create(other, within=20)


class SlowBucket(Bucket):
    """Each write takes longer than the first timeout, and is stored all the same."""

    async def compare_and_set(self, record, revision, *, timeout, owes):
        stored = await super().compare_and_set(record, revision, timeout=timeout)
        if timeout < 0.02:
            await asyncio.sleep(0.02)
            self.handler(self.record, stored)
            raise BusTimeout("no answer", place="v", cure="again")
        return stored


async def test_a_store_that_is_seen_to_be_slow_gets_more_time(monkeypatch):
    monkeypatch.setattr(record_store, "WRITE_TIMEOUT", 0.01)
    bucket = SlowBucket()
    register = await opened(bucket)
    assert await register.change("v", promoted, within=20) == bucket.record
    assert bucket.tried == 2
