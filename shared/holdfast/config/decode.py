"""Converts a TOML tree to the values that the types expect, and lists every mismatch.

msgspec stops at the first error and says little of where. This walks values and msgspec's own
description of the types together; what it returns still goes through msgspec. Pure.
"""

import re
import shlex
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cache
from typing import Any

from msgspec import inspect

from holdfast.config.problem import Problem, closest, did_you_mean
from holdfast.config.scalars import NAME_PATTERN, Misfit, called, scalar
from holdfast.parsing.text import plain
lazy from holdfast.config.model import ClusterFile

_CURES = {
    "cluster.voters": "name three places or a larger odd number, such as two nodes and a witness",
    "nodes": "describe at least two nodes, each as `[nodes.<name>]` with its `address`",
}
_FOR_A_SHELL = re.compile(r"[|&;<>()$`*?\[\]#~\n]")
_NONE = object()
"""What a value is that cannot be read."""

Typed = Callable[[str], str]
"""A value without quotes as it stands in the file, by its key; "" if that is not known."""


@dataclass(slots=True)
class Fitted:
    """`value` is None if so much is missing or wrong that nothing more can be said of the rest.

    Else what does not fit was left out, or replaced by what was meant, and stands in `problems`.
    """

    value: Any = None
    problems: list[Problem] = field(default_factory=list)


def fit(tree: Any, kind: Any, typed: Typed = lambda _: "") -> Fitted:
    """Read a tree as `kind`."""
    reader = _Reader(typed)
    value = reader.read(tree, _described(kind), "")
    return Fitted(value if reader.whole else None, reader.problems)


@cache
def _described(kind: Any) -> inspect.Type:
    return inspect.type_info(kind)


class _Reader:
    def __init__(self, typed: Typed) -> None:
        self.problems: list[Problem] = []
        self.whole = True
        self._typed = typed
        self._named: set[str] = set()
        """Keys of tables whose names people chose."""

    def read(self, value: Any, kind: inspect.Type, key: str, form: str = "") -> Any:
        """The value as meant, or `_NONE`, and its problems are noted."""
        if isinstance(kind, inspect.Metadata):
            form = (kind.extra_json_schema or {}).get("format", form)
            return self.read(value, kind.type, key, form)
        if isinstance(kind, inspect.UnionType):
            return self._union(value, kind, key, form)
        if isinstance(kind, inspect.StructType):
            return self._struct(value, kind, key)
        if isinstance(kind, inspect.DictType):
            return self._table(value, kind, key)
        if isinstance(kind, inspect.ListType):
            return self._list(value, kind, key, form)
        try:
            return scalar(value, kind, form, self._typed(key))
        except Misfit as misfit:
            # Nothing else depends on how long something lasts: its default will do.
            harmless = misfit.meant is not None or form in ("duration", "period", "percent")
            self._report(key, misfit.problem, misfit.cure, harmless=harmless)
            return _NONE if misfit.meant is None else misfit.meant

    def _report(self, key: str, problem: str, cure: str, *, harmless: bool = False) -> Any:
        self.problems.append(Problem(key=key, problem=problem, cure=_CURES.get(key, cure)))
        self.whole &= harmless
        return _NONE

    def _union(self, value: Any, kind: inspect.UnionType, key: str, form: str) -> Any:
        choices = [one for one in kind.types if not isinstance(one, inspect.NoneType)]
        if len(choices) == 1:
            return self.read(value, choices[0], key, form)
        tagged = {str(one.tag): one for one in choices if isinstance(one, inspect.StructType)}
        if not tagged:
            return value
        if not isinstance(value, dict):
            return self._no_table(value, key)
        return self._tagged(value, tagged, key)

    def _tagged(
        self, value: dict[str, Any], tagged: dict[str, inspect.StructType], key: str
    ) -> Any:
        """A table whose type is chosen by one of its keys."""
        name = str(next(iter(tagged.values())).tag_field)
        written, where = value.get(name), _join(key, name)
        if not isinstance(written, str):
            choices = ", ".join(tagged)
            return self._report(where, "missing or not text", f"add `{name}`, one of: {choices}")
        tag: str | None = plain(written).lower()
        if tag not in tagged:
            tag = closest(written, tagged)
            problem = f"there is no {name} `{written[:80]}`"
            self._report(where, problem, did_you_mean(written, tagged), harmless=tag is not None)
        return _NONE if tag is None else self._struct({**value, name: tag}, tagged[tag], key)

    def _struct(self, value: Any, kind: inspect.StructType, key: str) -> Any:
        if not isinstance(value, dict):
            return self._no_table(value, key)
        fields = {one.encode_name: one for one in kind.fields}
        read: dict[str, Any] = {} if kind.tag_field is None else {kind.tag_field: kind.tag}
        given = set(value)
        for name, item in value.items():
            where = _join(key, name)
            meant: str | None = name
            if name == kind.tag_field:
                continue
            if name not in fields:
                if key in self._named and (dotted := _dotted(item, fields, where)):
                    return self._no_dots(key, dotted)
                self._report(where, "unknown key", _known_elsewhere(name, fields), harmless=True)
                meant = closest(name, [one for one in fields if one not in given])
            if meant is None:
                continue
            given.add(meant)
            one = self.read(item, fields[meant].type, where)
            if one is not _NONE:
                read[meant] = one
        for name, described in fields.items():
            if described.required and name not in given:
                table = isinstance(described.type, inspect.StructType | inspect.DictType)
                what = f"a table `[{_join(key, name)}]`" if table else f"`{name}`"
                self._report(_join(key, name), "missing", f"add {what}")
        return read

    def _no_dots(self, key: str, name: str) -> Any:
        """A table `[nodes.pve1.example.org]` is one in three others."""
        short = key.rpartition(".")[2]
        return self._report(
            name,
            "a name has no dots: they divide keys of this file, and subjects of the bus",
            f"write `[{key}]` and call it `{short}` everywhere; the whole host name may be its "
            "`address`",
        )

    def _table(self, value: Any, kind: inspect.DictType, key: str) -> Any:
        if not isinstance(value, dict):
            return self._no_table(value, key)
        read, inside = {}, _keys_of(kind.value_type)
        # Beside numbers, options and variables are often truths.
        form = "loose" if isinstance(kind.value_type, inspect.StrType) else ""
        for name, item in value.items():
            where = _join(key, name)
            if name in inside and not isinstance(item, dict):
                table = f"{key}.<name>"
                self._report(where, "a key outside of its table", f"write it below `[{table}]`")
                continue
            self._named.add(where)
            known = self.read(name, kind.key_type, where)
            if known in read:
                self._report(
                    where, "another way to write a name that is there", "keep one of the two"
                )
            read[name if known is _NONE else known] = self.read(item, kind.value_type, where, form)
        self._count(read, kind, key, "entries")
        return read

    def _list(self, value: Any, kind: inspect.ListType, key: str, form: str) -> Any:
        if not isinstance(value, list):
            value = self._as_list(value, kind.item_type, key, form)
            if value is _NONE:
                return _NONE
        read = [self.read(item, kind.item_type, f"{key}[{at}]") for at, item in enumerate(value)]
        self._count(read, kind, key, "items")
        return read

    def _as_list(self, value: Any, item: inspect.Type, key: str, form: str) -> Any:
        """What stands where a list is meant, if that is certain."""
        if isinstance(value, dict) and isinstance(item, inspect.StructType | inspect.UnionType):
            return [value]
        if isinstance(value, str) and form == "command":
            return self._command(value, key)
        if isinstance(value, str) and getattr(item, "pattern", None) == NAME_PATTERN:
            return [word for word in re.split(r"[\s,;]+", value) if word]
        problem = f"{called(value)}, where a list is expected"
        return self._report(key, problem, 'write it as `["...", "..."]`')

    def _command(self, value: str, key: str) -> Any:
        if not _FOR_A_SHELL.search(value):
            try:
                return shlex.split(value)
            except ValueError:
                pass  # a quote without its other one
        name = key.rpartition(".")[2]
        return self._report(
            key,
            "text that only a shell understands, where a list is expected",
            f'write `{name} = ["program", "argument"]`, or for a shell `["sh", "-c", "..."]`',
        )

    def _no_table(self, value: Any, key: str) -> Any:
        listed = isinstance(value, list) and all(isinstance(one, dict) for one in value)
        cure = f"write `[{key}]`, with one bracket" if listed else f"write it as table `[{key}]`"
        return self._report(key, f"{called(value)}, where a table is expected", cure)

    def _count(
        self, read: Any, kind: inspect.ListType | inspect.DictType, key: str, what: str
    ) -> None:
        low, high = kind.min_length or 0, kind.max_length
        if len(read) < low:
            self._report(key, f"{len(read)} {what}", f"give at least {low}")
        elif high is not None and len(read) > high:
            self._report(key, f"{len(read)} {what}", f"give at most {high}")


def _dotted(value: Any, fields: dict[str, Any], key: str) -> str:
    """The whole name, if a table is one in others because its name has dots; else nothing."""
    for _ in range(8):
        if not isinstance(value, dict):
            return ""
        if value.keys() & fields.keys():
            return key
        if len(value) != 1:
            return ""
        ((name, value),) = value.items()
        key = f"{key}.{name}"
    return ""


def _keys_of(kind: inspect.Type) -> set[str]:
    """The keys that tables of this type have."""
    if isinstance(kind, inspect.UnionType):
        return set[str]().union(*map(_keys_of, kind.types))
    if isinstance(kind, inspect.StructType):
        return {str(kind.tag_field), *(one.encode_name for one in kind.fields)}
    return set()


def _known_elsewhere(name: str, fields: dict[str, Any]) -> str:
    """The cure for an unknown key: a known one like it, or the table where it belongs."""
    tables = () if closest(name, fields) else _every_key().get(name, ())
    if tables:
        return f"it belongs in {' or '.join(tables[:3])}: the last header above it counts"
    return did_you_mean(name, fields)


@cache
def _every_key() -> dict[str, tuple[str, ...]]:
    """Where each key of the cluster file may stand: `[groups.<name>]`."""
    found: dict[str, dict[str, None]] = {}

    def walk(kind: inspect.Type, key: str) -> None:
        match kind:
            case inspect.Metadata():
                walk(kind.type, key)
            case inspect.UnionType():
                for choice in kind.types:
                    walk(choice, key)
            case inspect.ListType():
                walk(kind.item_type, key)
            case inspect.DictType():
                walk(kind.value_type, f"{key}.<name>")
            case inspect.StructType():
                for one in kind.fields:
                    if key:
                        found.setdefault(one.encode_name, {})[f"`[{key}]`"] = None
                    walk(one.type, _join(key, one.encode_name))

    walk(_described(ClusterFile), "")
    return {name: tuple(tables) for name, tables in found.items()}


def _join(key: str, name: object) -> str:
    return f"{key}.{name}" if key else str(name)
