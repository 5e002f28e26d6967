"""Fixtures for the tests that launch real programs."""

from collections.abc import AsyncIterator

import pytest

from holdfast.workloads import launcher
from tests.support.waiting import until


@pytest.fixture
async def reaped(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[None]:
    """Keep the event loop running until it has reaped all that was launched.

    A launch that is refused or given up kills its child without waiting for it. If the loop closes
    before that child has ended, its Popen warns.
    """
    children: list[launcher.Child] = []

    class Noted(launcher.Child):
        def __init__(self, *arguments) -> None:
            super().__init__(*arguments)
            children.append(self)

    monkeypatch.setattr(launcher, "Child", Noted)
    yield
    await until(lambda: all(one.ended.is_set() for one in children), what="all are reaped")
