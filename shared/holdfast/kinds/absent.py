"""A kind whose packages are not installed on this node: it cannot run here, and says so."""

import asyncio

from holdfast.events.fields import Health
from holdfast.kinds.base import (
    ActionFailed,
    Report,
    ResourceState,
    RunAction,
    Running,
    Stopped,
    Unable,
)


def explain(error: ImportError) -> str:
    """What is missing, and the cure."""
    package = (error.name or "it needs").partition(".")[0]
    return f"the Python package {package} is not installed: pip install 'holdfast[host]'"


class AbsentKind:
    """What was never started here does not run; of the rest nothing can be told."""

    def __init__(self, reason: str) -> None:
        self._reason = reason

    async def start(self, action: RunAction) -> Running:
        """It cannot be."""
        raise Unable(self._reason)

    async def stop(self, action: RunAction) -> Stopped:
        """It does not run, unless it was started before the package went."""
        if action.known.may_run:
            raise ActionFailed(f"it may still be running: {self._reason}")
        return Stopped(found=False)

    def alive(self, known: ResourceState) -> bool:
        """Nobody can tell."""
        return bool(known.instance)

    def hold(self, known: ResourceState) -> None:
        """Nobody can see to it."""


class AbsentWatcher:
    """Says once that nothing can be seen."""

    def __init__(self, reason: str) -> None:
        self._reason = reason

    async def run(self, report: Report) -> None:
        """Until it is ended."""
        report(Health.UNKNOWN, self._reason)
        await asyncio.Event().wait()
