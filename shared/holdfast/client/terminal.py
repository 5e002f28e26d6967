"""The console that commands print on."""

import json
from collections.abc import Iterable
from typing import IO, Any

from rich import console
from rich.segment import Segment
lazy import msgspec

from holdfast.local.printing import Guarded, visible


class Console(console.Console):
    """Spells out control characters in whatever it is given (`holdfast.local.printing`).

    Without emoji codes, which also match parts of `ocf:heartbeat:IPaddr2` and `fd00:a:b::1`.
    """

    def __init__(self, **options: Any) -> None:
        super().__init__(**{"highlight": False, **options, "emoji": False})

    @property
    def file(self) -> IO[str]:
        """The stream itself: a live display puts a proxy of its own before the guarded one."""
        found: Any = super().file
        stream: IO[str] = found.rich_proxied_file if isinstance(found, Guarded) else found
        return stream

    @file.setter
    def file(self, new_file: IO[str]) -> None:
        self._file = new_file

    def _render_buffer(self, buffer: Iterable[Segment]) -> str:
        """All output passes here, and text is still apart from rich's own control sequences."""
        return super()._render_buffer(one if one.control else _visible(one) for one in buffer)


def _visible(segment: Segment) -> Segment:
    """Holdfast prints no links, so a link comes from markup in somebody's text."""
    style = segment.style
    return Segment(visible(segment.text), style.update_link() if style and style.link else style)


def plain(*, stderr: bool = False) -> Console:
    """A console for sentences: it reads no markup, and leaves line breaks to the terminal."""
    return Console(stderr=stderr, markup=False, soft_wrap=True)


def report(text: str, style: str = "", *, end: str = "\n") -> None:
    """Print a sentence on standard output."""
    plain().print(text, style=style, end=end)


def warn(text: str, style: str = "yellow") -> None:
    """Print a sentence on standard error."""
    plain(stderr=True).print(text, style=style)


def print_json(value: object = None, /, **more: object) -> None:
    """Print the result of `--json` as one line. `more` are keys beside those of the value."""
    document = msgspec.to_builtins(value or {}) | more if more else value
    try:
        line = msgspec.json.encode(document).decode()
    except UnicodeEncodeError:  # a path or an argument that is not UTF-8
        line = json.dumps(msgspec.to_builtins(document))
    Console().out(line)
