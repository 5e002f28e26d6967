"""Secret files: `key = value` lines as people and editors write them.

Blanks around a value are not part of it, nor are quotes around it: between them everything counts,
a blank at the end, too. No message and no note ever holds a value.
"""

import os
import re
from dataclasses import dataclass, field
from pathlib import Path

from holdfast.fence_agents.metadata import FenceError
from holdfast.parsing.text import QUOTE_PAIRS, TextError, decoded, trimmed

MAX_BYTES = 64 * 1024
FOLDER = "HOLDFAST_FENCE_SECRETS"
"""This variable names the folder in which a light witness has copies of all secret files."""
_COPY = (
    "in the folder of `holdfast init`, put a copy into the witness's folder, and run "
    "`holdfast deploy`"
)
_CURE = "make it readable for the decider, mode 0600, with lines such as password=..."
_LINE = re.compile(r"(?:export\s+)?([\w-]+)\s*[=:](.*)", re.DOTALL)
_QUOTES = {'"': '"', "'": "'", **QUOTE_PAIRS}


@dataclass(frozen=True, slots=True)
class Secrets:
    """What a file holds. `notes` tell how lines were read that could be meant in another way."""

    values: dict[str, str] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)


def read(path: Path) -> Secrets:
    """The file's secrets. Raises FenceError."""
    copies = os.environ.get(FOLDER)
    try:
        with (Path(copies, path.name) if copies else path).open("rb") as file:
            raw = file.read(MAX_BYTES + 1)
    except OSError as error:
        problem = f"cannot read the secret file: {error.strerror}"
        raise FenceError(problem, place=str(path), cure=_COPY if copies else _CURE) from error
    if len(raw) > MAX_BYTES:
        raise FenceError(f"larger than {MAX_BYTES} bytes", place=str(path), cure=_CURE)
    try:
        return parse(decoded(raw, str(path)), str(path))
    except TextError as error:
        raise FenceError(error.problem, place=error.place, cure=error.cure) from error


def parse(text: str, place: str) -> Secrets:
    """The secrets of a text. Raises FenceError. Pure."""
    secrets = Secrets()
    for number, line in enumerate(map(trimmed, text.split("\n")), start=1):
        if not line or line[0] in "#;":
            continue
        found = _LINE.fullmatch(line)
        if found is None:
            raise FenceError(f"line {number} is not key=value", place=place, cure=_CURE)
        key, value = found[1], trimmed(found[2])
        if key in secrets.values:
            secrets.notes.append(f"line {number}: `{key}` is given again; this one counts")
        bare = _unquoted(value)
        if bare is not None:
            what = f"the quotes around `{key}` are not part of it; if they are, put others around"
            secrets.notes.append(f"line {number}: {what}")
        elif value[:1] in _QUOTES:
            what = f"`{key}` begins with a quote and does not end with one: it is part of it"
            secrets.notes.append(f"line {number}: {what}")
        elif re.search(r"\s#", value):
            what = f"what follows the # is part of `{key}`; a comment has a line of its own"
            secrets.notes.append(f"line {number}: {what}")
        secrets.values[key] = value if bare is None else bare
    return secrets


def _unquoted(value: str) -> str | None:
    """What is between quotes that belong together; None without such."""
    closing = _QUOTES.get(value[:1])
    return value[1:-1] if closing and len(value) > 1 and value[-1] in closing else None
