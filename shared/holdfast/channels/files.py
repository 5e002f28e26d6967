"""The files that channels name: secrets and certificates."""

import re
from pathlib import Path

from holdfast.channels.base import SendFailed
from holdfast.parsing.text import TextError, decoded

FOLDER = "channels.d"
"""In the folder of `holdfast init`, and in the secrets folder of each place with a notifier."""
MAX_BYTES = 1024 * 1024


def is_valid(name: str) -> bool:
    """Whether it is an absolute path, or a name that a bundle can carry."""
    return bool(re.fullmatch(r"/[^\0]+|[A-Za-z0-9][\w.-]{0,99}", name, re.ASCII))


def located(name: str, secrets: Path) -> Path:
    """An absolute path stays as it is."""
    return secrets / FOLDER / name


def read(path: Path) -> str:
    """The text, however an editor saved it. Raises SendFailed."""
    if path.parent.name == FOLDER:
        cure = f"put it into {FOLDER} in the folder of `holdfast init`, and run `holdfast deploy`"
    else:
        cure = "create it on each place with a notifier, readable for the notifier"
    try:
        if not path.is_file() or path.stat().st_size > MAX_BYTES:
            problem = "is not a small regular file" if path.exists() else "does not exist"
            raise SendFailed(f"{path} {problem}; {cure}", everything=True)
        return decoded(path.read_bytes(), str(path))
    except OSError as error:
        raise SendFailed(f"{path}: {error.strerror}; {cure}", everything=True) from error
    except TextError as error:
        raise SendFailed(f"{path}: {error.problem}; {error.cure}", everything=True) from error
