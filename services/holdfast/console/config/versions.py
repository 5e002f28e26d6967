"""Refuses a key of the cluster file that the previous release lacks, until every place knows it.

A place that cannot read one configuration follows none of the later ones. So the first use of a new
key needs the word of every place.

`released_keys.toml` is generated from the model of the previous release. A key that it lacks is
new in this version. Keys are named by their table, as in `nodes.fence.agent`,
`resources[systemd].triggers`, `checks[handshake]` and `cluster.profile=fast`.
"""

import re
import tomllib
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import cache
from importlib import metadata
from pathlib import Path
from typing import Any

from msgspec import inspect

from holdfast.config.decode import fit
from holdfast.config.load import understood
from holdfast.config.model import Check, ClusterFile

RELEASED_KEYS = Path(__file__).with_name("released_keys.toml")


def first_used(old: bytes, new: bytes) -> list[str]:
    """Return the new keys of `new`, unless `old` has one: then every place knows them all."""
    if not _released().issuperset(used(old)):
        return []
    keys = [key for key in used(new) if key not in _released()]
    return [key for key in keys if key.rpartition(".")[0] not in keys]


def refusals(
    keys: Sequence[str], problems: Mapping[str, Sequence[str]], places: Collection[str]
) -> Iterator[str]:
    """Yield why `keys` cannot be used yet. `problems` has the objections of the places that answer.

    The previous release sends no code for an unknown key, but its objection names that key.
    """
    for place in places if keys else ():
        if place not in problems:
            silent = f"{place} does not answer, so its version is not known"
            yield f"{silent}: {_needs(keys[-1])}; apply this when it is back"
        elif named := [key for key in keys if _word(key) in " ".join(problems[place]).lower()]:
            cure = "run `holdfast upgrade` first"
            yield f"{place} has an earlier version: {_needs(named[-1])}; {cure}"


def used(text: bytes) -> list[str]:
    """Return the keys that a file has. One with its default value counts, since it must be read."""
    read = understood(text, "the cluster file")
    written = fit(read.file.tree, ClusterFile, read.file.typed).value
    keys = list(_keys(written, inspect.type_info(ClusterFile), ""))
    keys += [f"monitor.report_only={cause}" for cause in read.cluster.monitor.causes_to_report()]
    return list(dict.fromkeys(keys))


def _keys(value: Any, kind: inspect.Type, key: str) -> Iterator[str]:
    """Yield the keys within a value, if it is of this type."""
    match kind, value:
        case inspect.Metadata(type=inner), _:
            yield from _keys(value, inner, key)
        case inspect.UnionType(types=choices), _:
            for choice in choices:
                yield from _keys(value, choice, key)
        case inspect.ListType(item_type=inner), list():
            for entry in value:
                yield from _keys(entry, inner, key)
        case inspect.DictType(value_type=inner), dict():
            for entry in value.values():
                yield from _keys(entry, inner, key)
        case inspect.LiteralType(values=values), _ if value in values:
            yield f"{key}={value}"
        case inspect.EnumType(), str():
            yield f"{key}={value}"
        case inspect.StructType() as table, dict() if value.get(table.tag_field) == table.tag:
            if table.tag is not None:
                key = f"{key.rpartition('.')[2]}[{table.tag}]"
                if not table.cls.__module__.startswith("holdfast."):
                    # The keys of a kind from another package have the versions of that package.
                    yield from _keys(value.get("checks"), inspect.type_info(list[Check]), "checks")
                    return
                yield key
            for field in table.fields:
                if field.encode_name in value:
                    inner_key = f"{key}.{field.encode_name}".removeprefix(".")
                    yield inner_key
                    yield from _keys(value[field.encode_name], field.type, inner_key)


@cache
def _released() -> frozenset[str]:
    return frozenset(tomllib.loads(RELEASED_KEYS.read_text("utf-8"))["keys"].split())


def _word(key: str) -> str:
    """Return the last part of a key, which is what the author of the file wrote."""
    return re.split(r"[.=\[]", key.removesuffix("]"))[-1]


def _needs(key: str) -> str:
    return f"`{_word(key)}` needs {metadata.version('holdfast')} on every place"
