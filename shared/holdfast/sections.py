"""The base class and the value types of the cluster file's sections.

`format` is what people may write a value as: `holdfast.config.decode` reads it so, and the
reference page says it.
"""

from typing import Annotated

import msgspec
from msgspec import Meta

DURATION = {"format": "duration"}
"""A number of seconds, or text such as `"2 min"`."""
PERIOD = {"format": "period"}
"""A duration, or `"never"`, which is read as 0."""
SIZE = {"format": "size"}
RATE = {"format": "rate"}
"""A size per second; a trailing `/s` is dropped."""
PERCENT = {"format": "percent"}
ADDRESS = {"format": "address"}
COMMAND = {"format": "command"}
"""Program and arguments: a list, or text without anything that only a shell understands."""

Positive = Annotated[float, Meta(gt=0, le=86_400, extra_json_schema=DURATION)]
MAX_PERCENT = 100
Percent = Annotated[float, Meta(gt=0, le=86_400, extra_json_schema=PERCENT)]
"""A new file may not exceed MAX_PERCENT (`holdfast.config.check.percent_problems`). The type
allows more, because stored files may hold such values and must load."""
Port = Annotated[int, Meta(ge=1, le=65_535)]
Command = Annotated[list[str], Meta(min_length=1, max_length=64, extra_json_schema=COMMAND)]

PRIMARY = "primary"
"""The name of the network of `address`, which needs no section."""


class Section(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Base of every section: an unknown key is an error."""


def left_out(section: msgspec.Struct, key: str) -> bool:
    """Return whether the file left out a key whose default is a float.

    Such a key holds the very object of its default, and a number that was read never does. A
    section that was encoded and decoded again names all its keys.
    """
    fields = section.__struct_fields__
    default = section.__struct_defaults__[fields.index(key) - len(fields)]
    return getattr(section, key) is default
