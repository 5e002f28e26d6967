"""Reads JSON that a device or its tool wrote, in which any value may be missing or of any type."""

import json
import re
from typing import Any

Document = dict[str, Any]
MAX_DOCUMENTS = 256
_NEXT = re.compile(r'[ \t]*((?:\[\s*)?\{)\s*"')
_BEGINNING = re.compile(f"^{_NEXT.pattern}", re.MULTILINE)
_LARGEST = 2**128


def documents(content: str) -> list[Document]:
    """The objects, alone or in a list, that begin a line. Prompts and headers are passed over.

    Raises ValueError for a broken object, whose inner parts would otherwise pass for whole ones.
    """
    found: list[Document] = []
    position = 0
    while start := _NEXT.match(content, position) or _BEGINNING.search(content, position):
        try:
            value, position = json.JSONDecoder(strict=False).raw_decode(content, start.start(1))
        except RecursionError:
            raise ValueError("nested too deeply") from None
        found += objects(value) if isinstance(value, list) else [value]
        if len(found) > MAX_DOCUMENTS:
            raise ValueError(f"more than {MAX_DOCUMENTS} objects")
    return found


def at(value: object, *path: str) -> object:
    """The value at a path of keys; None if there is none."""
    for key in path:
        value = value.get(key) if isinstance(value, dict) else None
    return value


def text(value: object, *path: str) -> str:
    """The text at a path; empty if there is none."""
    found = at(value, *path)
    return found.strip() if isinstance(found, str) else ""


def count(value: object, *path: str) -> int:
    """The count at a path; 0 if there is none."""
    return max(0, int(number(value, *path) or 0))


def number(value: object, *path: str) -> float | None:
    """The finite number at a path, also if it is written as text."""
    found = at(value, *path)
    if isinstance(found, str) and re.fullmatch(r"-?[0-9]{1,30}(\.[0-9]+)?", found):
        return float(found)
    if isinstance(found, bool) or not isinstance(found, int | float):
        return None
    return float(found) if abs(found) < _LARGEST else None


def objects(value: object, *path: str) -> list[Document]:
    """The objects in the list at a path."""
    found = at(value, *path)
    return [one for one in found if isinstance(one, dict)] if isinstance(found, list) else []
