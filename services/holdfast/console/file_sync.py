"""Plans the copies that make one node's files equal to another's, and describes them. Pure."""

import base64
import difflib
from collections.abc import Iterator, Mapping
from itertools import islice

from holdfast.checks.certificates import term_of
from holdfast.console.deploy.file_steps import Entry
from holdfast.local import compared
from holdfast.local.file_trees import is_below

Entries = Mapping[str, Entry | None]
MOST_LINES, LONGEST_TEXT = 40, 1 << 18
_UNITS = ("/etc/systemd/system",)


def may_copy(path: str) -> bool:
    """Return whether a file may be copied. Packages' files and a host's identity may not."""
    return compared.is_compared(path) or (is_below(path, _UNITS) and "/../" not in path)


def changes(source: Entries, target: Entries) -> dict[str, Entry | None]:
    """Return the entries of `source` that `target` has otherwise."""
    return {
        path: entry
        for path, entry in source.items()
        if may_copy(path) and _identity(entry) != _identity(target.get(path))
        if not any("special" in (side or {}) for side in (entry, target.get(path)))
    }


def outlasting(paths: list[str], source: Entries, target: Entries) -> list[str]:
    """Return the paths at which `target` has a certificate that ends later than the source's."""
    terms = {path: [term_of(_content(side, path)) for side in (source, target)] for path in paths}
    return [path for path, (new, old) in terms.items() if new and old and old.ends > new.ends]


def describe(path: str, source: Entries, target: Entries, *, content: bool) -> Iterator[str]:
    """Yield what is done to a file. With `content`, its changed lines follow, but never a key's."""
    new, old = source[path], target.get(path)
    verb = "remove" if new is None else "add" if old is None else "replace"
    link = f", a link to {new['link']}" if new and "link" in new else ""
    after, before = _content(source, path), _content(target, path)
    terms = [term_of(text) for text in (after, before)]
    ends = " instead of ".join(f"{term.ends:%F}" for term in terms if term)
    yield f"{verb} {path}{link}" + (f", valid until {ends}" if terms[0] else "")
    secret = compared.is_key_file(path) or b"PRIVATE KEY" in after + before
    binary = b"\0" in after + before or len(after + before) > LONGEST_TEXT
    if content and not (secret or binary):
        sides = [text.decode(errors="replace").splitlines() for text in (before, after)]
        lines = list(islice(difflib.unified_diff(sides[0], sides[1], lineterm="", n=1), 2, None))
        yield from (f"    {line}" for line in lines[:MOST_LINES])
        if len(lines) > MOST_LINES:
            yield f"    and {len(lines) - MOST_LINES} more lines"


def _identity(entry: Entry | None) -> object:
    return entry and [entry.get(key) for key in ("content", "link", "mode", "user", "group")]


def _content(entries: Entries, path: str) -> bytes:
    """Return the content of a file, or of the file that a link leads to."""
    entry = entries.get(path)
    for _ in entries:  # links may form a loop
        if not (entry and "link" in entry):
            break
        entry = entries.get(entry["leads_to"])
    return base64.b64decode((entry or {}).get("content", ""))
