"""The owner reports the old files of a service's user that a standby lacks, and no others."""

import asyncio
import os

import msgspec
import pytest

from holdfast.local import written
from holdfast.recovery.shell.readiness import older_data, reader, reading
from holdfast.recovery.shell.readiness.older_data import OlderData
from holdfast.recovery.shell.readiness.reading import FindData, FindOlder, FindReplicas
from tests.support.waiting import until

USER = 471


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
async def test_only_what_the_standby_lacks_is_data(tmp_path, monkeypatch):
    async def run(task, result, _within):
        task = msgspec.json.decode(msgspec.json.encode(task), type=FindOlder | FindReplicas)
        if isinstance(task, FindOlder):
            return await asyncio.to_thread(reading.find_older, task)
        return msgspec.convert(reading.find_replicas(task.question), result)

    walk = written.walk
    monkeypatch.setattr(written, "CACHES", ())  # tmp_path lies in one
    monkeypatch.setattr(written, "walk", lambda enter, top=str(tmp_path): walk(enter, top))
    monkeypatch.setattr(reading, "_own_users", lambda *_, **__: {"shop": {USER}})
    monkeypatch.setattr(reader, "run", run)
    for name in ("code", "uploads", "moved", "left"):
        (tmp_path / name).mkdir()
        (file := tmp_path / name / "file").write_text("42")
        os.chown(file, USER, 0)
        os.utime(file, (1, 1))

    owner = OlderData("shop", lambda: None)
    owner.search(FindData(moving=[f"{tmp_path}/moved"], own=[f"{tmp_path}/left"], services={}))
    await until(lambda: owner.waits)
    assert not owner.found
    (tmp_path / "uploads/file").write_text("43")  # from here on, this is the standby's disk
    owner.compared(owner.question.digests.keys() - await older_data.equal(owner.question))
    assert owner.found == {"shop": [f"{tmp_path}/uploads/file"]}
