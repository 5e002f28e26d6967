"""The record is fetched once for its two readers."""

import json
from types import SimpleNamespace

import pytest

from holdfast.notifier.shell import record


@pytest.fixture
def stream(monkeypatch, tmp_path):
    made = SimpleNamespace(last=3, fetched=[], record=record.Record(None, tmp_path / "f", dict))

    async def info(*_, **__):
        return {"created": "one", "state": {"first_seq": 1, "last_seq": made.last}}

    async def get(number):
        made.fetched.append(number)
        return f"event {number}"

    monkeypatch.setattr(record.jetstream, "api", info)
    monkeypatch.setattr(record, "learn", lambda *_: None)
    monkeypatch.setattr(record, "MOST_KEPT", 2)
    monkeypatch.setattr(made.record, "get", get)
    return made


async def test_the_latest_events_are_not_fetched_again(stream):
    await stream.record.catch_up()
    again = [await stream.record.again("one", number) for number in (1, 2, 3)]
    assert (again, stream.fetched) == (["event 1", "event 2", "event 3"], [1, 2, 3, 1])


async def test_a_number_of_another_or_a_shortened_stream_is_fetched(stream):
    await stream.record.catch_up()
    await stream.record.again("two", 2)
    stream.last = 1
    await stream.record.catch_up()
    await stream.record.again("one", 3)
    assert stream.fetched == [1, 2, 3, 2, 3]


@pytest.mark.parametrize(("stamp", "abandoned"), [({"rebuilt_at": 0}, ["told"]), ({}, [])])
def test_a_rebuild_ends_what_people_were_told_and_an_upgrade_does_not(tmp_path, stamp, abandoned):
    saved = {"known": {"began": 0.0}, "stream": "one", "cut_off": "told"} | stamp
    (tmp_path / "f").write_text(json.dumps(saved))
    loaded = record.Record(None, tmp_path / "f", dict, rebuilt_at=100_000).saved
    assert (loaded.abandoned, loaded.rebuilt_at) == (abandoned, 100_000)
    assert bool(loaded.cut_off) == bool(loaded.stream) == (not abandoned)
