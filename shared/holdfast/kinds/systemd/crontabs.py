"""Reads the entries of a crontab. Pure."""

import re
from collections.abc import Iterator
from typing import NamedTuple

_SCHEDULE = r"[ \t]*(?:-?@[a-z]+|-?[\d*~][^ \t]*(?:[ \t]+[^ \t]+){4})[ \t]+"
_OF_A_USER = re.compile(_SCHEDULE + r"(?P<command>[^ \t].*)")
_OF_THE_SYSTEM = re.compile(_SCHEDULE + r"(?P<user>[^ \t]+)[ \t]+(?P<command>[^ \t].*)")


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
