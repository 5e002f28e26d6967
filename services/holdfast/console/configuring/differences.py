"""What differs between two cluster files, key by key. Pure."""

from collections.abc import Iterator
from typing import Any

import msgspec

from holdfast.config import ClusterFile

LONGEST = 80
ABSENT = "nothing"


class Difference(msgspec.Struct, frozen=True, kw_only=True):
    """A key of the file, with both values as people read them."""

    key: str
    old: str
    new: str

    @property
    def group(self) -> str:
        """The group that it is about; empty: none."""
        section, _, rest = self.key.partition(".")
        return rest.partition(".")[0] if section == "groups" else ""


def differences(old: ClusterFile, new: ClusterFile) -> list[Difference]:
    """Every key that differs; a table that one of them lacks is one difference."""
    return list(_differing("", msgspec.to_builtins(old), msgspec.to_builtins(new)))


def _differing(key: str, old: Any, new: Any) -> Iterator[Difference]:
    if old == new and not _reordered(key, old, new):
        return
    if not (isinstance(old, dict) and isinstance(new, dict)):
        yield Difference(key=key, old=_said(old), new=_said(new))
        return
    if _reordered(key, old, new):
        yield Difference(key=key, old=", ".join(old), new=", ".join(new))
    for name in dict.fromkeys([*old, *new]):
        yield from _differing(f"{key}.{name}" if key else name, old.get(name), new.get(name))


def _reordered(key: str, old: Any, new: Any) -> bool:
    """Resources start in the order of the file."""
    if not key.endswith(".resources") or not isinstance(old, dict) or not isinstance(new, dict):
        return False
    both = [name for name in old if name in new]
    return both != [name for name in new if name in old]


def _said(value: Any) -> str:
    if value is None:
        return ABSENT
    if isinstance(value, dict) and isinstance(value.get("nodes"), list):  # a group
        return _shortened(f"{', '.join(value['resources'])} on {', '.join(value['nodes'])}")
    if isinstance(value, dict):
        return _shortened(", ".join(value) or "an empty table")
    return _shortened(msgspec.json.encode(value).decode())


def _shortened(text: str) -> str:
    return text if len(text) <= LONGEST else f"{text[: LONGEST - 1]}…"
