"""The request of `holdfast logs`, to a node's recovery or to a place's decider."""

from typing import Annotated

import msgspec
from msgspec import Meta

from holdfast.events.fields import Name
from holdfast.wire.message import Change, Message

MAX_LINES, MAX_FILES = 1000, 32
MAX_BYTES = 36 * 1024
"""Of all files in one reply together. Base64 makes them a third longer."""


class LogsRequest(Change, frozen=True, kw_only=True, tag="logs"):
    """Asks for the ends of a place's logs. It is signed because the reply may hold secrets."""

    name: Name
    """A group, a volume or a node."""
    part: Name | None = None
    """Such as a resource of the group. None: all parts."""
    lines: Annotated[int, Meta(ge=1, le=MAX_LINES)] = 50


class LogTail(msgspec.Struct, frozen=True, kw_only=True):
    """The end of one log."""

    file: str
    """Its path within the place's state folder."""
    modified: float
    """Seconds since 1970."""
    content: bytes
    problem: str = ""
    """Why it cannot be read."""


class LogsReply(Message, frozen=True, kw_only=True, tag="logs_reply"):
    """The logs that were written to last. `omitted` counts the others."""

    logs: Annotated[list[LogTail], Meta(max_length=MAX_FILES)]
    omitted: int = 0
