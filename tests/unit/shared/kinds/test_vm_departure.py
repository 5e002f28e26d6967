"""The limit of the guest's pause, as a departure sets it in libvirt."""

import asyncio
import contextlib
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from holdfast.kinds.base import ActionFailed, ResourceState, RunAction, RunsOn
from holdfast.kinds.vm import departure, guard, hypervisor

LAST_PASS = 8


class Libvirt:
    """A migration that makes one pass for each question, and then fails."""

    def __init__(self, limit, refused_in):
        self.limit, self.refused_in = limit, refused_in
        self.passes, self.limits, self.failed = 0, [], asyncio.Event()
        self.close = AsyncMock()

    def listening(self, *_):
        return contextlib.nullcontext()

    async def ask(self, command, *options, within=None):
        match command:
            case "migrate":
                await self.failed.wait()
                raise ActionFailed("the target has gone")
            case "migrate-setmaxdowntime":
                self.limits.append((self.passes, options[-1]))
                if self.passes == self.refused_in:
                    raise ActionFailed("cannot acquire state change lock")
            case "domjobinfo" if self.passes < LAST_PASS:
                self.passes += 1
                return f"operation: 5\ndata_total: 9\nmemory_iteration: {self.passes}"
            case "domjobinfo":
                self.failed.set()
        answers = {"domstate": "running (booted)", "migrate-getmaxdowntime": self.limit}
        return answers.get(command, "<domain/>")


@pytest.mark.parametrize(
    ("limit", "refused_in", "limits"),
    [
        ("300", None, [(0, "30"), (5, "300"), (LAST_PASS, "300")]),
        ("300", 5, [(0, "30"), (5, "300"), (6, "300"), (LAST_PASS, "300")]),
        ("2000", None, []),
    ],
)
async def test_the_default_returns_once_after_four_passes_and_again_after_a_failure(
    tmp_path, monkeypatch, limit, refused_in, limits
):
    libvirt = Libvirt(limit, refused_in)
    tunnel = SimpleNamespace(close=AsyncMock(), broken=asyncio.Event(), why="")
    monkeypatch.setattr(guard, "MARKS", tmp_path)
    monkeypatch.setattr(departure, "LOGS", tmp_path)
    monkeypatch.setattr(departure, "ASK_EVERY", 0)
    monkeypatch.setattr(departure, "Connection", lambda: libvirt)
    monkeypatch.setattr(hypervisor, "corrupts_migration", AsyncMock(return_value=""))
    monkeypatch.setattr(departure.Departure, "_connect", AsyncMock(return_value=(tunnel, ())))
    qemu = SimpleNamespace(ended=False, ends=lambda _: asyncio.Event().wait())
    action = RunAction(1, "migrate", "erp", "vm", 2, ResourceState(), 60.0, "i", "c", move="m")
    with pytest.raises(RunsOn, match="the target has gone"):
        await departure.Departure("erp", qemu, action).run(lambda: None, lambda *_: None)
    assert libvirt.limits == limits
