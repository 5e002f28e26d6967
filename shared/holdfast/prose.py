"""Texts for people in messages, events and records, and the one place that shortens them.

A reader refuses a whole message if one text in it is too long. So a struct that derives from
`Bounded` shortens its texts when it is made, and no writer needs to know their limits.
"""

from functools import cache
from typing import Any, get_args

import msgspec

MAX_REASON = 1000
_GAP = " [...] "


def prose(limit: int = MAX_REASON, description: str | None = None) -> msgspec.Meta:
    """Return the annotation of a string that `Bounded` shortens to `limit` characters."""
    return msgspec.Meta(max_length=limit, description=description, extra={"prose": True})


def shortened(text: str, limit: int = MAX_REASON) -> str:
    """Return the text, without its middle if it is too long: its end often names the cure."""
    if len(text) <= limit:
        return text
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
                value = shortened(str(value), limit)  # msgspec encodes no subclass of str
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
