"""Fixture `logged`, for tests of what Holdfast keeps of a program's output. A pytest plugin."""

from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from holdfast.local import program_logs
from tests.support.waiting import until


@pytest.fixture
def logged(
    tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> Callable[[str, str], Awaitable[Path]]:
    """Keep captured output as a service does. `logged("web.app", text)` waits for the text."""
    folder = tmp_path_factory.mktemp("service") / program_logs.FOLDER
    monkeypatch.setattr(program_logs._destination, "folder", folder)

    async def wait(name: str, text: str) -> Path:
        log = folder / f"{name}.log"
        await until(lambda: log.exists() and text.encode() in log.read_bytes(), what=text)
        return log

    return wait
