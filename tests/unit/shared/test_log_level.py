"""HOLDFAST_LOG as people write it."""

import pytest

from holdfast.local.arguments import log_level

LEVELS = {"": 20, "debug": 10, " Warning ": 30, "verbose": 20}


@pytest.mark.parametrize(("said", "level"), LEVELS.items())
def test_the_level_of_a_log(monkeypatch: pytest.MonkeyPatch, said: str, level: int) -> None:
    monkeypatch.setenv("HOLDFAST_LOG", said)
    assert log_level() == level
