"""Says whether and how two configurations, or two parts of them, differ. Pure.

`==` is wrong for them, because it ignores the order of a table's entries.
"""

import dataclasses
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

import msgspec

from holdfast.config.model import Group
from holdfast.config.volumes import DrbdMember, VolumeMember
from holdfast.kinds.section import ResourceSection

Key = tuple[str, ...]

_ORDERED = (Group, ResourceSection, VolumeMember, DrbdMember)
"""The entries whose order in their table changes what happens. Earlier groups get scarce room
first, resources start in order, and `volume create` takes the content of the first member."""


class Change(NamedTuple):
    """A key with both of its values. A value is None where the key is absent."""

    key: Key
    old: Any
    new: Any
    reordered: bool = False
    """The key is a table whose order has changed. Its entries have changes of their own."""


def same(old: object, new: object) -> bool:
    """Return whether two configurations, or two parts of them, mean the same."""
    return next(changes(old, new), None) is None


def changes(old: object, new: object, key: Key = ()) -> Iterator[Change]:
    """Yield every key that differs. A table that one side lacks is one change, and so is a list."""
    before, after = _entries(old), _entries(new)
    if before is None or after is None:
        if old != new:
            yield Change(key, old, new)
        return
    if isinstance(old, Mapping):
        kept = [name for name in before if name in after and isinstance(before[name], _ORDERED)]
        if kept != [name for name in after if name in kept]:
            yield Change(key, old, new, reordered=True)
    for name in dict.fromkeys([*before, *after]):
        yield from changes(before.get(name), after.get(name), (*key, name))


def _entries(value: object) -> Mapping[str, object] | None:
    """Return the entries of a table by their names in the file, or None for any other value."""
    if isinstance(value, Mapping):
        return value
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    if not isinstance(value, msgspec.Struct):
        return None
    config = value.__struct_config__
    tag = {config.tag_field: config.tag} if config.tag_field else {}
    fields = zip(value.__struct_encode_fields__, msgspec.structs.astuple(value), strict=True)
    return tag | {name: entry for name, entry in fields if entry is not msgspec.UNSET}
