"""Keeps control characters in other people's text away from terminals.

Reasons, names and programs' output may hold characters that move the cursor, rewrite the screen or
reverse the order of letters. They are shown as `\\u001b`. JSON means the same by that spelling, so
the values of `--json` do not change.
"""

import re
import sys
from collections.abc import Iterable
from typing import Any, TextIO

_CONTROL = re.compile(
    "[\x00-\x08\x0b-\x1f\x7f-\x9f"  # C0 without tab and line feed; DEL; C1
    "\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069"  # directions of writing
    "\u2028\u2029"  # separators of lines and paragraphs
    "\ud800-\udfff]"  # stand for bytes that are not UTF-8, which may be those of C1
)


def visible(text: str) -> str:
    """The text with its control characters spelled out. Tabs and line ends stay. Pure."""
    return _CONTROL.sub(lambda found: f"\\u{ord(found[0]):04x}", text.replace("\r\n", "\n"))


class Guarded:
    """A standard stream that writes `visible` text."""

    def __init__(self, stream: TextIO) -> None:
        self.rich_proxied_file = stream
        """By this name rich finds the stream itself, for its own colours."""

    def write(self, text: str) -> int:
        """As the stream's."""
        self.rich_proxied_file.write(visible(text))
        return len(text)

    def writelines(self, lines: Iterable[str]) -> None:
        """As the stream's."""
        self.write("".join(lines))

    def __getattr__(self, name: str) -> Any:
        return getattr(self.rich_proxied_file, name)


def guard_standard_streams() -> None:
    """From now on this process prints `visible` text, also in tracebacks."""
    for name in ("stdout", "stderr"):
        stream = getattr(sys, name)
        if stream is not None and not isinstance(stream, Guarded):
            setattr(sys, name, Guarded(stream))


def write_exact(content: bytes) -> None:
    """Print what is signed or hashed: byte for byte, unless standard output is a terminal."""
    if sys.stdout.isatty():
        content = visible(content.decode(errors="surrogateescape")).encode()
    sys.stdout.flush()
    sys.stdout.buffer.write(content)
    sys.stdout.flush()
