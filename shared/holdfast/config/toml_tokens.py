"""Splits TOML text into tokens, to tell strings and comments from the rest. Pure.

tomllib reads the file; this only knows where things are in it. It also takes what is no TOML, and
every step is linear in the length of the text. Pure.
"""

import re
from collections.abc import Iterator
from typing import NamedTuple

from holdfast.parsing.text import BLANKS, INVISIBLE, character_name

TEXT, BARE, MARK, LINE, OPEN = "text", "bare", "mark", "line", "open"
"""A string; a word, number or dotted key; one of `[]{}=,`; a line end; a quote alone."""
BLANK, COMMENT = "blank", "comment"
_ORDINARY = {ord(one): " " if one in BLANKS else None for one in INVISIBLE}

_TOKEN = re.compile(
    r'''(?P<text>"""(?:[^"\\]++|\\.|"(?!""))*+"""(?:""?)?'''
    r"""|\'\'\'(?:[^']++|'(?!''))*+\'\'\'(?:''?)?"""
    r'''|(?!""")"(?:[^"\\\n]++|\\[^\n])*+"'''
    r"""|(?!\'\'\')'[^'\n]*+')"""
    r"""|(?P<comment>\#[^\n]*+)"""
    r"""|(?P<line>\n)"""
    r"""|(?P<blank>[ \t]++)"""
    r"""|(?P<mark>[\[\]{}=,])"""
    r'''|(?P<open>"""|\'\'\'|["'])'''
    r"""|(?P<bare>[^ \t\n\[\]{}=,\#"']++)""",
    re.DOTALL,
)


class Token(NamedTuple):
    """A part of the text, and the line in which it begins."""

    kind: str
    text: str
    line: int


class Ordinary(NamedTuple):
    """The text with ordinary blanks and no comments. `notes` tell what was taken for what."""

    text: str
    notes: list[str]


def tokens(text: str) -> Iterator[Token]:
    """All parts that mean something."""
    return (part for part in _parts(text) if part.kind not in (BLANK, COMMENT))


def ordinary(text: str) -> Ordinary:
    """Blanks that only a person takes for such become ordinary ones; comments are left out.

    Both only outside of strings, where neither means anything.
    """
    parts, notes = [], []
    for kind, part, line in _parts(text):
        if part.isascii():
            parts.append("" if kind == COMMENT else part)
            continue
        odd = next((character for character in part if character in INVISIBLE), "")
        if kind == COMMENT:
            if any("\udc80" <= character <= "\udcff" for character in part):
                notes.append(f"line {line}: its comment holds characters that are not UTF-8")
            continue
        if kind == BARE and odd:
            notes.append(
                f"line {line}: a {character_name(odd)} is read as an ordinary space, or ignored"
            )
            part = part.translate(_ORDINARY)
        elif odd:
            notes.append(
                f"line {line}: its text holds a {character_name(odd)}, which cannot be seen"
            )
        parts.append(part)
    return Ordinary("".join(parts), notes)


def _parts(text: str) -> Iterator[Token]:
    """Everything. A quote without its other one has the rest of its line, or of the text."""
    at, line = 0, 1
    while found := _TOKEN.match(text, at):
        kind, part, at = str(found.lastgroup), found[0], found.end()
        if kind == OPEN:
            end = -1 if len(part) == 3 else text.find("\n", at)
            at = len(text) if end < 0 else end
            part = text[found.start() : at]
        yield Token(kind, part, line)
        line += part.count("\n")
