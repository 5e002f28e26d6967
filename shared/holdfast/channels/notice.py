"""A message to people, as the channels receive it."""

from typing import Literal

import msgspec

Stage = Literal["opened", "waiting", "ended", "single"]
"""`opened` and `ended` enclose a trouble. `waiting` lies between them, and repeats while a person
is needed. `single` is news that nothing follows."""


class Notice(msgspec.Struct, frozen=True, kw_only=True):
    """One message. Its texts may hold anything that users and programs wrote."""

    id: str
    """The same id is the same message, also from another notifier."""
    key: str
    """The same for all messages about one trouble, and never used for another one: a mail's
    thread, a pager's alert."""
    stage: Stage
    severity: Literal["info", "warning", "critical"]
    cluster: str
    entity: str
    time: str
    """RFC 3339."""
    title: str
    """One sentence."""
    lines: list[str] = []
    """The cause, and what else is known."""
    command: str = ""
    """What a person types next."""
    link: str = ""
    """The address of the trace."""
