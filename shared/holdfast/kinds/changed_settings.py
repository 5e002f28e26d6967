"""Notes of the settings that Holdfast has changed on this node, which `unprotect` restores."""

import os
from pathlib import Path
from urllib.parse import quote

import msgspec

from holdfast.local import image
from holdfast.local.files import replace_durably


def _file(kind: type[msgspec.Struct], name: str) -> Path:
    state = Path(os.environ.get("HOLDFAST_STATE") or image.STATE)
    return state / "recovery" / "changed" / f"{kind.__name__}.{quote(name, safe='@')}"


def read[Note: msgspec.Struct](kind: type[Note], name: str) -> Note | None:
    """The note about a unit or a container; None if there is none that can be read."""
    try:
        return msgspec.json.decode(_file(kind, name).read_bytes(), type=kind)
    except OSError, msgspec.DecodeError:
        return None


def write(name: str, note: msgspec.Struct) -> None:
    """Durable when it returns. Raises OSError."""
    file = _file(type(note), name)
    file.parent.mkdir(exist_ok=True)
    replace_durably(file, msgspec.json.encode(note))


def remove(kind: type[msgspec.Struct], name: str) -> None:
    """Raises OSError."""
    _file(kind, name).unlink(missing_ok=True)
