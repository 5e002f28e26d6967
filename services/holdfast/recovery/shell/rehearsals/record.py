"""The file with the rehearsal that may have left something, and each group's last result."""

import asyncio
import logging
from pathlib import Path

import msgspec

from holdfast.local.files import replace_durably
from holdfast.recovery.core.rehearsals import History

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
