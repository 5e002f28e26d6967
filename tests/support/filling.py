"""Builds the largest value of a struct from its annotations, with texts that compress badly."""

import re
import string
from datetime import UTC, datetime
from enum import Enum
from functools import cache
from random import Random
from typing import Any
from uuid import UUID

import msgspec
from msgspec import inspect

from tests.support.largest import GROUPS, NODES, RESOURCES, VOLUMES, WITNESSES

UNBOUNDED_TEXT = 60
"""Characters of a string that has no limit of its own, such as a path or a state."""
_NAMES = {
    "name of a host, as in the configuration": NODES,
    "name of a protected group": GROUPS,
    "name of a volume": VOLUMES,
}
_ANY_NAME = [*RESOURCES, *NODES, *WITNESSES, *GROUPS, *VOLUMES]
_fields = cache(lambda kind: inspect.type_info(kind).fields)  # type: ignore[attr-defined]


class Filler:
    """`sizes` has the length of a field, as `Struct.field`, in place of its `max_length`."""

    def __init__(self, sizes: dict[str, int]) -> None:
        self._sizes, self._chance = sizes, Random(1)
        draw = self._chance.choices
        words = ["".join(draw(string.ascii_lowercase, k=2 + n % 8)) for n in range(2000)]
        self._prose = " ".join(draw(words, k=100_000))

    def fill(self, kind: type, **given: Any) -> Any:
        """Return the largest struct of this type that has the given fields."""
        drawn = {
            one.name: self._value(one.type, f"{kind.__name__}.{one.name}")
            for one in _fields(kind)
            if one.name not in given
        }
        return kind(**drawn, **given)

    def _value(self, kind: Any, field: str, index: int = 0, about: str = "") -> Any:
        """`index` counts the items of a collection, so that their names differ."""
        match kind:
            case inspect.Metadata():
                schema = kind.extra_json_schema or {}
                if schema.get("format") == "uuid" or "one boot" in schema.get("description", ""):
                    return str(UUID(int=self._chance.getrandbits(128)))
                return self._value(kind.type, field, index, schema.get("description", ""))
            case inspect.StructType() | inspect.DataclassType():
                return self.fill(kind.cls)
            case inspect.UnionType():
                values = [self._value(one, field, index, about) for one in kind.types]
                return max(values, key=lambda one: len(msgspec.json.encode(one)))
            case inspect.CollectionType():
                count = self._count(kind, field)
                items = [self._value(kind.item_type, f"{field}[]", n) for n in range(count)]
                return tuple(items) if isinstance(kind, inspect.VarTupleType) else items
            case inspect.DictType():
                return {
                    self._value(kind.key_type, f"{field}[key]", n): self._value(
                        kind.value_type, f"{field}[]"
                    )
                    for n in range(self._count(kind, field))
                }
            case inspect.TupleType():
                return tuple(self._value(one, f"{field}[]") for one in kind.item_types)
            case inspect.StrType():
                return self._text(kind, field, index, about)
            case inspect.BytesType():
                return self._chance.randbytes(self._count(kind, field))
            case inspect.IntType():
                return kind.le if kind.le is not None else self._chance.randrange(1, 1 << 22)
            case inspect.FloatType():
                return float(kind.le) if kind.le is not None else 1e6 * self._chance.random()
            case inspect.LiteralType():
                return kind.values[-1]
            case inspect.EnumType():
                members: list[Enum] = list(kind.cls)
                return members[index % len(members)]
            case inspect.DateTimeType():
                return datetime(2030, 1, 1, tzinfo=UTC)
            case inspect.BoolType():
                return True
            case inspect.NoneType():
                return None
        raise AssertionError(f"{field}: teach the Filler the type {kind}")

    def _count(self, kind: Any, field: str) -> int:
        count: int | None = self._sizes.get(field, kind.max_length)
        assert count is not None, (
            f"{field} has no bound: give it a `max_length`, or a line in SIZES"
        )
        return count

    def _text(self, kind: inspect.StrType, field: str, index: int, about: str) -> str:
        if kind.pattern == "^[A-Za-z0-9][A-Za-z0-9_-]*$" and kind.max_length == len(NODES[0]):
            names = _NAMES.get(about, _ANY_NAME)
            return (
                names[index]
                if field.endswith("]") and index < len(names)
                else self._chance.choice(names)
            )
        length = self._sizes.get(field, kind.max_length or UNBOUNDED_TEXT)
        start = self._chance.randrange(len(self._prose) - length)
        text = self._prose[start : start + length]
        return text if kind.pattern is None else _matching(kind.pattern, text, field)


def _matching(pattern: str, text: str, field: str) -> str:
    word = text.replace(" ", "x")
    forms = (word, f"/{word}", f"http://{word}", f"holdfast {word}", word.encode().hex(), "200")
    for form in (*forms, f"{word[6:]}.timer"):
        for length in (len(text), 64):
            if re.search(pattern, form[:length]):
                return form[:length]
    raise AssertionError(f"{field}: teach the Filler the pattern {pattern}")
