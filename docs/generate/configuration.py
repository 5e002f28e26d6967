"""Writes docs/configuration.md from the types."""

import json
import re
import sys
from pathlib import Path
from typing import cast

import msgspec

from docs.generate.field_table import Cells, Schema, cells, choices, row
from docs.generate.meanings import MEANINGS
from holdfast.config import model
from holdfast.kinds import registry
from holdfast.parsing import durations

PAGE = "configuration.md"
TAGS = ("kind", "driver")
"""Keys that choose between types, and are told in the titles."""
_HEAD = """# The cluster file

One TOML 1.0 file per cluster, the same on every place, of up to 1 MiB. `holdfast config check FILE`
names every problem at once, with its line, its key and its cure; with `--explain` it says what the
file means. A key that is not on this page is an error. This page is generated from the types:
change those, then `make generate`.

A whole file: [examples/cluster.toml](examples/cluster.toml). The times of each profile:
[tuning.md](tuning.md).

## How values are written

- **duration**: a number of seconds (`30`, `0.25`), or text with units: `"250ms"`, `"30s"`,
  `"2 min"`, `"1h30m"`, `"1 d"`.
- **size**: text with a unit. `"20GiB"` and `"20G"` are 20 × 1024³ bytes, `"20GB"` is 20 × 1000³;
  the same with K, M and T. A volume has whole sectors of 4096 bytes, never less than is written.
- **percent**: `40` or `"40 %"`.
- **address**: an IP address, or a host name that is the same one for every place; without port,
  mask and `http://`.
- **command**: a list, `["program", "argument"]`; or text, `"program argument"`, if that needs no
  shell.
- **string**: text between quotes; a number needs none.

Names of places, groups, resources and volumes have letters, digits, `-` and `_`, and no dots. Where
a list of names is expected, a single name also works.

The file is in UTF-8, or in any form of Unicode with a byte-order mark, with any line ends. A
no-break or zero-width space outside a string counts as an ordinary one; `config check` reports it.
"""


def reference() -> str:
    """The page as Markdown."""
    schema = msgspec.json.schema(model.ClusterFile)
    definitions: dict[str, Schema] = schema["$defs"]
    parts = [_HEAD]
    for name, definition in definitions.items():
        if "properties" in definition:
            parts.append(_section(name, definition, definitions))
    return "\n".join(parts)


def write(docs: Path) -> Path:
    """Write the page below `docs`; returns its path."""
    path = docs / PAGE
    path.write_text(reference(), encoding="utf-8")
    return path


def _section(name: str, definition: Schema, definitions: dict[str, Schema]) -> str:
    lines = [f"## {_title(name)}", "", _summary(name), ""]
    fields = {key: one for key, one in definition["properties"].items() if key not in TAGS}
    if fields:
        lines += ["| key | type | bounds | default | meaning |", "|---|---|---|---|---|"]
    for key, field in fields.items():
        kind, bounds, _ = cells(field, definitions, _refer)
        optional = key not in definition.get("required", [])
        default = _default(field) if optional else "*required*"
        kind = kind.removesuffix(" or null")  # TOML has no null: the key is left out
        lines.append(row(f"`{key}`", kind, bounds, default, MEANINGS[name][key]))
    return "\n".join([*lines, ""] if fields else lines)


def _title(name: str) -> str:
    """`Resource of kind process`, or the table's own name where the docstring begins with it."""
    kind = _struct(name)
    config = kind.__struct_config__
    if config.tag:
        return f"{re.findall('[A-Z][a-z]+', name)[-1]} of {config.tag_field} {config.tag}"
    named = re.match(r"`(.+?)`", kind.__doc__ or "")
    return f"`{named[1]}`" if named else "The file"


def _summary(name: str) -> str:
    text = " ".join((_struct(name).__doc__ or "").split())
    said = re.sub(r"^`.+?`( of an? [a-z ]+)?: ", "", text)
    return said[0].upper() + said[1:]


def _struct(name: str) -> type[msgspec.Struct]:
    packages = ("holdfast.config.", "holdfast.channels.")
    loaded = [one for path, one in sys.modules.items() if path.startswith(packages)]
    for module in (model, *loaded, *registry.modules()):
        if (kind := getattr(module, name, None)) is not None:
            return cast("type[msgspec.Struct]", kind)
    raise LookupError(name)


def _refer(name: str, definition: Schema) -> Cells:
    if "enum" in definition:
        return "one of", choices(definition), ""
    title = _title(name)
    anchor = re.sub(r"[^a-z0-9 _-]", "", title.lower()).replace(" ", "-")
    return f"[{title}](#{anchor})", "", ""


def _default(field: Schema) -> str:
    value = field.get("default")
    if value is None:
        return "none"
    if field.get("format") == "duration":
        return f'`"{durations.spelled(value)}"`'
    return "as below" if isinstance(value, dict) and value else f"`{json.dumps(value)}`"
