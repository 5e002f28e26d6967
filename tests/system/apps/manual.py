"""Commands as the manual's pages have them, so that a test cannot type what a reader would not."""

import re

from tests.support.documents import DOCS

WITHOUT_MAIL = {" --mail ops@example.org --mail-server smtp.example.org": ""}
"""Replacements in `holdfast init` of docs/install.md, for a site that has no mail server."""


def command(page: str, start: str, replacements: dict[str, str] | None = None) -> str:
    """The first command in a block or in backticks of docs/`page` that begins with `start`.

    `replacements` puts the site's own values in place of the example's. Each must apply.
    """
    text = re.sub(r" *\\\n *", " ", (DOCS / page).read_text("utf-8"))
    found = re.search(rf"(?:^ *|^\w+# |`)({re.escape(start)}[^`\n]*)", text, re.MULTILINE)
    assert found, f"docs/{page} has no command that begins with {start!r}"
    line = found[1]
    for example, own in (replacements or {}).items():
        assert example in line, f"docs/{page}: {example!r} is not in {line!r}"
        line = line.replace(example, own)
    return line


def block(page: str, word: str) -> str:
    """The first fenced block of docs/`page` that has `word`."""
    blocks = re.findall(r"^ *```\w+\n(.*?)^ *```", (DOCS / page).read_text("utf-8"), re.M | re.S)
    return next(text for text in blocks if word in text)


def packages(text: str) -> list[str]:
    """What the `apt-get install` commands in a page's command or in an error message name."""
    named = re.findall(r"\bapt(?:-get)?\s+install((?:[ ]+[\w.+-]+)+)", text)
    return sorted({word for words in named for word in words.split() if word[0] != "-"})
