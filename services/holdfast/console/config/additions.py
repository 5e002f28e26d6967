"""All that a new cluster file would bring into effect, key by key and in full. Pure.

Programs are named by many keys: commands, checks, hooks, agents, units, images, environments. So no
key is chosen by its name or type. Every value that the author wrote is listed if it is new, and a
kind that is added later can hide none.
"""

import json
import re
from collections.abc import Iterator
from typing import Any

import msgspec

from holdfast.channels.registry import is_secret
from holdfast.config.load import understood

Key = tuple[str, ...]
_STARTS = ("nodes", "enabled")
"""Keys of a group by which its unchanged commands may run where they did not."""
_PASSWORD = re.compile(r"(pass|passw(or)?d|pwd|secret|token|key|community)$", re.IGNORECASE)
_PROGRAM = re.compile(r"askpass", re.IGNORECASE)
"""SSH_ASKPASS and the like name a program."""


class Addition(msgspec.Struct, frozen=True, kw_only=True):
    """A key of the new file, and its value as people read it."""

    key: str
    value: str


def additions(old: bytes | None, new: bytes) -> list[Addition]:
    """The values of `new` that `old` lacks; None: all. Raises ConfigError."""
    before, after = _values(old) if old is not None else {}, _values(new)
    changed = {key for key in {*before, *after} if before.get(key) != after.get(key)}
    # A resource, device or channel is shown whole: another user changes what a command does.
    whole = {key[:2] for key in changed if key[0] == "groups" and key[2] in _STARTS}
    whole |= {key[:4] for key in changed if key[0] in ("groups", "nodes")}
    whole |= {key[:3] for key in changed if key[0] == "notifications"}
    return [
        Addition(key=".".join(map(_name, key)), value=_shown(key, value))
        for key, value in after.items()
        if key in changed or any(key[:length] in whole for length in (2, 3, 4))
    ]


def _values(text: bytes) -> dict[Key, Any]:
    return dict(_leaves((), understood(text, "the cluster file").file.tree))


def _leaves(key: Key, value: Any) -> Iterator[tuple[Key, Any]]:
    if isinstance(value, dict):
        for name, inner in value.items():
            yield from _leaves((*key, name), inner)
    elif isinstance(value, list) and any(isinstance(one, dict) for one in value):
        for index, inner in enumerate(value):
            yield from _leaves((*key, str(index)), inner)
    else:
        yield key, value


def _shown(key: Key, value: Any) -> str:
    """Of a password, only that there is one."""
    password = key[-1] == "password"
    if len(key) > 2 and key[-2] in ("environment", "options"):
        password = bool(_PASSWORD.search(key[-1])) and not _PROGRAM.search(key[-1])
    return "a secret" if password or is_secret(".".join(key)) else _quoted(value)


def _name(name: str) -> str:
    return name if name.isprintable() else _quoted(name)


def _quoted(value: Any) -> str:
    text = json.dumps(value, ensure_ascii=False, default=str)
    return text if text.isprintable() else json.dumps(value, default=str)
