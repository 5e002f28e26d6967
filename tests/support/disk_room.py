"""A disk that is nearly full, made by raising its reserve instead of by filling it."""

from pathlib import Path

import pytest

from holdfast.local import disk_reserve


def only_reserve_left(monkeypatch: pytest.MonkeyPatch, state: Path) -> None:
    """`state` counts as a state folder, on a disk with nothing beyond its reserve."""
    monkeypatch.setattr(disk_reserve, "MIN_RESERVE", 2**62)
    monkeypatch.setattr(disk_reserve, "MAX_RESERVE", 2**62)
    monkeypatch.setenv("HOLDFAST_STATE", str(state))
