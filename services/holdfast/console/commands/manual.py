"""`holdfast manual`: shows the manual of this version, without a network or a cluster."""

import difflib
import pydoc
import sys
from typing import Annotated

from cyclopts import Parameter

from holdfast.client import manual as installed
from holdfast.client.tables import Table
from holdfast.client.terminal import Console, print_json
from holdfast.errors import HoldfastError


def manual(
    page: str | None = None,
    /,
    *,
    json: Annotated[bool, Parameter(negative="")] = False,
) -> None:
    """List the pages of the manual, or show one of them as Markdown.

    On a terminal, a page opens in your pager. The web page serves the same manual.

    Parameters
    ----------
    page
        The page or example to show, such as disaster, kinds/systemd or examples/cluster.toml. The
        target of a link, such as fencing.md, works too.
    json
        Print the result as JSON: pages (their titles by name), or page and text.
    """
    pages = installed.pages()
    if page is None:
        first_lines = {
            name: path.read_text("utf-8").partition("\n")[0]
            for name, path in pages.items()
            if path.suffix == ".md"
        }
        _list({name: line.lstrip("# ") for name, line in first_lines.items()}, json=json)
        return
    name = installed.short_name(page)
    if name not in pages:
        similar = "".join(f"try {close}; " for close in difflib.get_close_matches(name, pages, 1))
        raise HoldfastError(
            "the manual has no such page",
            place=page,
            cure=f"{similar}`holdfast manual` lists the pages",
        )
    text = pages[name].read_text("utf-8")
    if json:
        print_json({"page": name, "text": text})
    elif sys.stdout.isatty():
        pydoc.pager(text)
    else:
        sys.stdout.write(text)


def _list(titles: dict[str, str], *, json: bool) -> None:
    if json:
        print_json({"pages": titles})
        return
    table = Table("page", "title", box=None)
    for name, title in titles.items():
        table.add_row(name, title)
    Console().print(table)
