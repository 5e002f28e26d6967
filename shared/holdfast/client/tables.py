"""A table that stays readable in a narrow terminal."""

from collections.abc import Sequence

from rich import table
from rich.console import Console, ConsoleOptions, RenderableType, RenderResult
from rich.measure import Measurement
from rich.padding import Padding

READABLE = 36
"""Columns that a sentence needs at least."""
_GAP, _INDENT = 2, 4


class Table(table.Table):
    """The last column holds sentences. Where they have no room, each stands below its row.

    No cell is ever cut short: names and ids are there to be copied.
    """

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        unlimited = options.update_width(10_000)
        *first, last = (
            max(Measurement.get(console, unlimited, one).maximum for one in [c.header, *c.cells])
            for c in self.columns
        )
        between = self.padding[1] + self.padding[3] + bool(self.box)
        room = options.max_width - sum(first) - between * len(self.columns) - bool(self.box)
        if room < min(last, READABLE):
            yield from self._stacked(first, options.max_width)
            return
        for column in self.columns[:-1]:
            column.no_wrap = True
        self.columns[-1].overflow = "fold"
        yield from super().__rich_console__(console, options)

    def _stacked(self, widths: list[int], available: int) -> RenderResult:
        widths = list(widths)
        while sum(widths) + _GAP * len(widths) > available and max(widths) > 1:
            widths[widths.index(max(widths))] -= 1
        if self.title:
            yield self.title
        if self.show_header:
            yield _line([one.header for one in self.columns[:-1]], widths, "bold")
        for *cells, sentence in zip(*(one.cells for one in self.columns), strict=True):
            yield _line(cells, widths)
            if str(sentence):
                yield Padding(sentence, (0, 0, 0, _INDENT), expand=False)


def _line(cells: Sequence[RenderableType], widths: list[int], style: str = "") -> table.Table:
    line = table.Table.grid(padding=(0, _GAP, 0, 0))
    for width in widths:
        line.add_column(width=width, overflow="fold")
    line.add_row(*cells, style=style)
    return line
