"""What an engine says when it cannot start a container, in an operator's words. Pure."""

import re

from holdfast.kinds.base import ActionFailed, Unable
from holdfast.kinds.container.connection import Refused

NO_FOLDER = (
    "the folder {what} does not exist on this node: make it, or let what mounts it start before "
    "(`after`)"
)
_MISSING = (
    (
        r"no such image:? *(?P<what>\S+)?",
        "the image {what} is not on this node: `docker pull {what}`",
    ),
    (
        r"bind source path does not exist: (?P<what>\S+)|statfs (?P<else>\S+): no such file",
        NO_FOLDER,
    ),
    (
        r"network (?P<what>\S+) not found|unable to find network with name or ID (?P<else>\S+):",
        "the engine has no network {what} on this node: `docker network create {what}`",
    ),
)
"""What this node lacks: nothing of the container has begun."""
_FAILED = (
    (
        r":(?P<what>\d+)(?:/\w+)?:? .*(?:port is already allocated|address already in use)",
        "port {what} of this node is taken: `ss -lntup 'sport = :{what}'` shows by whom",
    ),
    (
        r"exec: \"(?P<what>[^\"]+)\".*(?:not found|no such file)",
        "the image has no program {what}: see `command`",
    ),
    (r"(?P<what>no command) specified", "the image names no program to run: give it a `command`"),
)


def explain(refused: ActionFailed, image: str | None = None) -> ActionFailed:
    """The same with its cure, where that is known."""
    if not isinstance(refused, Refused):
        return refused
    for table, kind in ((_MISSING, Unable), (_FAILED, ActionFailed)):
        for pattern, words in table:
            if found := re.search(pattern, refused.said, re.IGNORECASE | re.DOTALL):
                groups = found.groupdict()
                what = groups["what"] or groups.get("else") or image or "it needs"
                return kind(words.format(what=what.strip("\"'`")))
    return refused
