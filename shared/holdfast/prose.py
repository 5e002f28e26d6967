"""Texts for people in messages, events and records, and the one place that shortens them.

A reader refuses a whole message if one text in it is too long. So a struct that derives from
`Bounded` shortens its texts when it is made, and no writer needs to know their limits.

A message that is too large as a whole is abridged: all its texts are shortened further, and its
`expendable` collections lose their least important items.
"""

from collections.abc import Callable, Iterator
from functools import cache
from typing import Annotated, Any, get_args

import msgspec

MAX_REASON = 1000
_GAP = " [...] "
_ABRIDGEMENTS = ((MAX_REASON, 256), (400, 64), (200, 16), (100, 2))
"""The characters of each text and the items of each expendable collection that a step keeps. Some
fields that are declared as prose hold a name or a time, which even the last step leaves whole."""

Prose = Annotated[str, msgspec.Meta(extra={"prose": True})]
"""A text without a limit of its own. Only the abridgement of its message shortens it."""


def prose(limit: int = MAX_REASON, description: str | None = None) -> msgspec.Meta:
    """Return the annotation of a string that `Bounded` shortens to `limit` characters."""
    return msgspec.Meta(max_length=limit, description=description, extra={"prose": True})


def expendable(rank: Callable[[Any], Any] = lambda _: 0) -> msgspec.Meta:
    """Return the annotation of a collection whose abridgement keeps the items of lowest rank."""
    return msgspec.Meta(extra={"rank": rank})


def shortened(text: str, limit: int = MAX_REASON) -> str:
    """Return the text, without its middle if it is too long: its end often names the cure."""
    if len(text) <= limit:
        return str(text)  # msgspec encodes no subclass of str
    tail = limit * 2 // 5
    return text[: limit - tail - len(_GAP)] + _GAP + text[-tail:]


class Bounded(msgspec.Struct, frozen=True):
    """A struct that shortens each field annotated with `prose`, also in a list or a dictionary."""

    def __post_init__(self) -> None:
        for name, limit in limits(type(self)):
            value = getattr(self, name)
            if not value:
                continue
            if isinstance(value, str):
                if len(value) <= limit and type(value) is str:
                    continue
                value = shortened(value, limit)
            elif isinstance(value, dict):
                value = {key: shortened(text, limit) for key, text in value.items()}
            else:
                value = [shortened(text, limit) for text in value]
            msgspec.structs.force_setattr(self, name, value)


@cache
def limits(kind: type[msgspec.Struct]) -> tuple[tuple[str, int], ...]:
    """Return the name and the limit of each field of a struct that holds prose."""
    fields = msgspec.structs.fields(kind)
    return tuple((field.name, limit) for field in fields if (limit := _limit(field.type)))


def _limit(annotation: Any) -> int:
    if isinstance(annotation, msgspec.Meta):
        return (annotation.max_length or 0) if (annotation.extra or {}).get("prose") else 0
    return max(map(_limit, get_args(annotation)), default=0)


def abridgements[StructT: msgspec.Struct](value: StructT) -> Iterator[StructT]:
    """Yield the struct itself, and then ever shorter versions of it."""
    yield value
    for length, items in _ABRIDGEMENTS:
        yield _abridge(value, length, items)


def fitted[StructT: msgspec.Struct](value: StructT, size: int) -> StructT:
    """Return the longest version of a struct that has `size` bytes of JSON at most, or else the
    shortest one."""

    def fits(version: StructT) -> bool:
        return len(msgspec.json.encode(version)) <= size

    if fits(value):
        return value
    shortest: StructT = _abridge(value, *_ABRIDGEMENTS[-1])
    return next(filter(fits, abridgements(value))) if fits(shortest) else shortest


def _abridge(value: Any, length: int, items: int, is_prose: bool = False) -> Any:
    if isinstance(value, str):
        return shortened(value, length) if is_prose else value
    if isinstance(value, dict):
        return {key: _abridge(one, length, items, is_prose) for key, one in value.items()}
    if type(value) in (list, tuple):
        return type(value)(_abridge(one, length, items, is_prose) for one in value)
    if not isinstance(value, msgspec.Struct):
        return value
    changes = {}
    for name, extra in _extras(type(value)):
        if field := getattr(value, name):
            if "rank" in extra and len(field) > items:
                kept = sorted(field, key=extra["rank"])[:items]
                field = {key: field[key] for key in kept} if isinstance(field, dict) else kept
            changes[name] = _abridge(field, length, items, "prose" in extra)
    return msgspec.structs.replace(value, **changes)


@cache
def _extras(kind: type[msgspec.Struct]) -> tuple[tuple[str, dict[str, Any]], ...]:
    """Return the name of each field of a struct, with the `extra` of its annotations."""

    def extra_of(annotation: Any) -> dict[str, Any]:
        if isinstance(annotation, msgspec.Meta):
            return annotation.extra or {}
        return {key: one for part in get_args(annotation) for key, one in extra_of(part).items()}

    return tuple((field.name, extra_of(field.type)) for field in msgspec.structs.fields(kind))
