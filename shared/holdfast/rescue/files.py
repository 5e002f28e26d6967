"""The small JSON files of a rescue."""

from pathlib import Path

import msgspec

from holdfast.errors import HoldfastError
from holdfast.local.files import replace_durably


def load[T](path: Path, kind: type[T]) -> T | None:
    """None if there is no such file. Raises HoldfastError."""
    try:
        return msgspec.json.decode(path.read_bytes(), type=kind)
    except FileNotFoundError:
        return None
    except (OSError, ValueError) as error:
        cure = "check that disk, and run `holdfast rescue` or `holdfast rebuild` again as root"
        raise HoldfastError(f"cannot be read: {error}", place=str(path), cure=cure) from error


def store(path: Path, value: msgspec.Struct, mode: int = 0o600) -> None:
    """Durably. Raises OSError."""
    replace_durably(path, msgspec.json.encode(value), mode=mode)
    path.chmod(mode)  # whatever the umask
