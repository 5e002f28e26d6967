"""The console that commands print on."""

from collections.abc import Iterable
from typing import IO, Any

from rich import console
from rich.segment import Segment

from holdfast.local.printing import Guarded, visible


class Console(console.Console):
    """Spells out control characters in whatever it is given (`holdfast.local.printing`).

    Without emoji codes, which also match parts of `ocf:heartbeat:IPaddr2` and `fd00:a:b::1`.
    """

    def __init__(self, **options: Any) -> None:
        super().__init__(**{**options, "emoji": False})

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


def confirmed(console: Console, question: str) -> bool:
    """Whether the operator answers yes."""
    try:
        return console.input(f"{question} (y/N) ").strip().lower() in ("y", "yes")
    except EOFError:
        return False
