"""Reads the entries of a crontab or an anacrontab. Pure."""

import re
from collections.abc import Iterator
from typing import NamedTuple

_SCHEDULE = r"[ \t]*(?:-?@[a-z]+|-?[\d*~][^ \t]*(?:[ \t]+[^ \t]+){4})[ \t]+"
_OF_A_USER = re.compile(_SCHEDULE + r"(?P<command>[^ \t].*)")
_OF_THE_SYSTEM = re.compile(_SCHEDULE + r"(?P<user>[^ \t]+)[ \t]+(?P<command>[^ \t].*)")
_OF_ANACRON = re.compile(r"[ \t]*(?:\d+|@[a-z]+)[ \t]+\d+[ \t]+[^ \t]+[ \t]+(?P<command>[^ \t].*)")
_VARIABLE = re.compile(r"(?m)^[ \t]*(\w+)[ \t]*=(.*)")


class Entry(NamedTuple):
    """One job. `line` counts from 1."""

    line: int
    user: str
    command: str


def entries(text: str, owner: str | None) -> Iterator[Entry]:
    """`owner`: the user whose crontab this is; None for a crontab that names a user in each line.

    Comments, variables and malformed lines are left out.
    """
    pattern = _OF_THE_SYSTEM if owner is None else _OF_A_USER
    for number, line in enumerate(text.split("\n"), 1):
        if found := pattern.fullmatch(line):
            yield Entry(number, found["user"] if owner is None else owner, found["command"])


def anacron_entries(text: str) -> Iterator[Entry]:
    """Yield the jobs of an anacrontab, which all run as root."""
    for number, line in enumerate(text.split("\n"), 1):
        if found := _OF_ANACRON.fullmatch(line):
            yield Entry(number, "root", found["command"])


def variables(text: str) -> dict[str, str]:
    """Return the environment that a table gives its jobs."""
    return {name: value.strip(" \t'\"") for name, value in _VARIABLE.findall(text)}
