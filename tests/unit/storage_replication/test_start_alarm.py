"""Writes that wait for members to connect, as at every start, are a fault only if they go on."""

from pathlib import Path

import pytest

from holdfast import clock
from holdfast.storage_replication.control import State
from holdfast.storage_replication.shell.epoch_store import EpochStore
from holdfast.storage_replication.shell.replicated.agent import FROZEN_FOR, Agent
from holdfast.storage_replication.shell.reports import Reports
from tests.support.lone_copy import VOLUME, Known, lone_place, lone_record


def said(frozen: str) -> State:
    return State(
        volume=VOLUME, uuid="u", member="a", pid=1, role="primary", epoch=1, primary="a",
        size=4096, port=1, frozen=frozen, intact=True, resyncing=False, fallback=False,
    )  # fmt: skip


async def test_a_start_is_no_alarm(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    now = 100.0
    monkeypatch.setattr(clock, "monotonic", lambda: now)
    reports = Reports("a", lambda _: None, lambda: None)
    place = lone_place(tmp_path, tmp_path / "a.raw", "4KiB")
    known = Known(lone_record(4096, "i"))
    agent = Agent(place, "boot", known, EpochStore(tmp_path), reports)  # type: ignore[arg-type]

    def look(frozen: str) -> list[str]:
        agent._on_state(said(frozen))
        return [signal.reason for signal in reports.failing]

    assert look("b: away") == look("") == look("b: away") == []
    now += FROZEN_FOR
    assert look("b: away") == ["b: away"]
    assert look("") == []
