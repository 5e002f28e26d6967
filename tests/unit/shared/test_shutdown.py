"""Whether the machine goes down, as systemd or who runs the service says."""

import os
import stat
from pathlib import Path

import pytest

from holdfast.local import shutdown


async def test_systemd_is_asked_and_one_that_does_not_answer_costs_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    systemctl = tmp_path / "systemctl"
    monkeypatch.delenv(shutdown.VARIABLE, raising=False)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setattr(shutdown, "_on_systemd", lambda: True)
    for does, told in {
        'test "$1" = is-system-running && echo stopping; exit 1': True,
        "echo running": False,
        "echo degraded; exit 1": False,
        "exec sleep 10": False,
    }.items():
        monkeypatch.setattr(shutdown, "ANSWER_WITHIN", 0.5 if "sleep" in does else 60.0)
        systemctl.write_text(f"#!/bin/sh\n{does}\n")
        systemctl.chmod(stat.S_IRWXU)
        assert await shutdown.under_way() == told, does
    systemctl.write_text("#!/bin/sh\nsleep 1\necho stopping\n")
    assert await shutdown.under_way(asked_to_end=True), "a busy systemd is waited for"
    monkeypatch.setattr(shutdown, "_on_systemd", lambda: False)
    assert not await shutdown.under_way(asked_to_end=True)
    monkeypatch.setenv(shutdown.VARIABLE, shutdown.ALWAYS)
    assert await shutdown.under_way(asked_to_end=True)
    assert not await shutdown.under_way()
