"""What recovery last learned of a routed address, in a file that the monitor reports from."""

from pathlib import Path

import msgspec


class Note(msgspec.Struct, frozen=True, kw_only=True):
    """The state of one address on one node. It outlasts a reboot."""

    here: bool = False
    """The provider's last answer was that it routes the address to this node."""
    problem: str = ""
    """What a person must know, with the cure."""


def path(logs: Path, ip: str) -> Path:
    """Return the note's file in recovery's folder of logs."""
    return logs / f"{ip}.route"


def read(file: Path) -> Note | None:
    """Return the note, or None if there is none that can be read."""
    try:
        return msgspec.json.decode(file.read_bytes(), type=Note)
    except OSError, msgspec.DecodeError:
        return None
