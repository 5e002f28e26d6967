"""`python -m docs.generate.man_page` prints holdfast(1): the page of all commands, in roff."""

import sys
from collections.abc import Iterator
from importlib import metadata

from markdown_it import MarkdownIt
from markdown_it.tree import SyntaxTreeNode

from docs.generate import commands

_HEAD = r""".TH HOLDFAST 1 "" "Holdfast {version}" "User Commands"
.nh
.ad l
.SH NAME
holdfast \- high availability for services on a small group of hosts
.SH SYNOPSIS
.B holdfast
.I COMMAND
.RI [ ARGUMENT ...]
.SH DESCRIPTION"""
_ESCAPES = str.maketrans({"\\": r"\e", "-": r"\-", "'": r"\(aq", "`": r"\(ga", '"': r"\(dq"})


def page(markdown: str) -> str:
    """The page's own title is left out."""
    _, *blocks = SyntaxTreeNode(MarkdownIt().enable("table").parse(markdown)).children
    lines = [line for block in blocks for line in _block(block)]
    return "\n".join([_HEAD.format(version=metadata.version("holdfast")), *lines, ""])


def _block(block: SyntaxTreeNode) -> Iterator[str]:
    if block.type == "heading":
        yield f".SH {_text(block).upper()}" if block.tag == "h2" else f".SS {_text(block)}"
    elif block.type == "paragraph":
        yield from (".PP", _line(_text(block)))
    elif block.type == "table":
        head, body = block.children
        titles = [_text(cell) for cell in head.children[0].children]
        for row in body.children:
            term, meaning, *more = map(_text, row.children)
            more = [f"{title}: {cell}" for title, cell in zip(titles[2:], more, strict=True)]
            yield from (".TP", _line(term), _line("; ".join([meaning, *more])))
    else:
        raise ValueError(f"the help of a command has a {block.type}, which {__file__} cannot set")


def _text(node: SyntaxTreeNode) -> str:
    if node.children:
        return "".join(map(_text, node.children))
    text = " " if node.type == "softbreak" else node.content.translate(_ESCAPES)
    return rf"\fB{text}\fR" if node.type == "code_inline" else text


def _line(text: str) -> str:
    """roff would take a line that begins with a full stop for a request."""
    return rf"\&{text}"


if __name__ == "__main__":
    sys.stdout.write(page(commands.page()))
