"""The file with the rehearsal that may have left something, and each group's last result."""

import asyncio
import logging
from pathlib import Path

import msgspec

from holdfast import clock
from holdfast.local.files import replace_durably
from holdfast.recovery.core.rehearsals import History, moved
from holdfast.timing import Clocks

_log = logging.getLogger("holdfast.recovery")


class Pending(msgspec.Struct, frozen=True, kw_only=True):
    """A rehearsal, from before its first effect until all that bears its id is removed."""

    id: str
    """Also that of its `rehearsal_started` event."""
    group: str
    incident: str
    finished: bool = False
    """Its result is recorded."""


class Content(msgspec.Struct, kw_only=True):
    """No field may be renamed."""

    pending: Pending | None = None
    groups: dict[str, History] = {}
    clocks: Clocks | None = None
    """The reading of the clocks with which the times in `groups` agree."""


class Record:
    """Change `content`, then `store` it."""

    def __init__(self, state: Path) -> None:
        self.path = state / "rehearsals.json"
        self._turn = asyncio.Lock()
        self.content = Content()
        try:
            self.content = msgspec.json.decode(self.path.read_bytes(), type=Content)
        except FileNotFoundError:
            pass
        except (OSError, msgspec.DecodeError) as error:
            _log.error("%s cannot be read, so earlier rehearsals are unknown: %s", self.path, error)

    def now(self) -> float:
        """Return the wall time, after correcting the stored times for any step of that clock."""
        content, now = self.content, clock.read()
        before, content.clocks = content.clocks or now, now
        if step := now.step_since(before):
            content.groups |= {name: moved(known, step) for name, known in content.groups.items()}
        return now.wall

    async def store(self) -> str:
        """Write durably. Returns why that failed; empty: it did not."""
        async with self._turn:
            try:
                await asyncio.to_thread(
                    replace_durably, self.path, msgspec.json.encode(self.content)
                )
            except OSError as error:
                _log.error("%s cannot be written: %s", self.path, error)
                return f"{self.path} cannot be written: {error.strerror}"
        return ""
