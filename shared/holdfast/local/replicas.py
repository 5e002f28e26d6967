"""Tells a service's program files from its data: every node has the same programs."""

import hashlib
import os
import re
import stat
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice

from holdfast.local import written
from holdfast.local.file_trees import is_below

MOST_PARTS, LONGEST_PATH = 64, 200
MOST_FILES, MOST_BYTES = 100_000, 1 << 30
"""A larger folder is taken for data without a comparison."""
_OF_A_CLONE = re.compile(r"/\.git/(?!HEAD$|refs$|refs/heads(/|$))")
"""Two clones of one commit differ in all of git's own files but these."""


def parts(tops: Mapping[str, str]) -> dict[str, str]:
    """Return the part that each file is compared with. `tops` has the file's folder. Pure.

    A part is an entry of that folder, so that uploads can be told from the code beside them. With
    a slash at its end, a part stands for the files directly in a folder.
    """

    def part(file: str, top: str) -> str:
        name, deeper, _ = file.removeprefix(top).lstrip("/").partition("/")
        return f"{top}/{name if deeper else ''}" if name else top

    found = {file: part(file, top) for file, top in tops.items()}
    return found if len(set(found.values())) <= MOST_PARTS else dict(tops)


def digests(wanted: Sequence[str], skip: Sequence[str], *, of_root: bool) -> dict[str, str]:
    """Return the digests of those parts that fit into a message, and are small enough."""
    named = (one for one in wanted if one.isprintable() and len(one.encode()) <= LONGEST_PATH)
    found = {part: digest(part, skip, of_root=of_root) for part in islice(named, MOST_PARTS)}
    return {part: value for part, value in found.items() if value}


def digest(part: str, skip: Sequence[str], *, of_root: bool, expected: str = "") -> str:
    """Return a digest of the names and contents of a part's data files; empty if there is none.

    The files of root count only with `of_root`. Contents are not read if the names and sizes
    differ from those of the digest `expected`.
    """
    sizes = dict(sorted(files(part, skip, of_root=of_root).items()))
    if not sizes or len(sizes) > MOST_FILES or sum(sizes.values()) > MOST_BYTES:
        return ""
    listing = hashlib.sha256(ascii(sizes).encode()).hexdigest()[:16]
    if expected and not expected.startswith(listing):
        return ""
    contents = hashlib.sha256()
    try:
        for path in sizes:
            with open(os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW), "rb") as opened:
                contents.update(hashlib.file_digest(opened, "sha256").digest())
    except OSError:
        return ""
    return listing + contents.hexdigest()[:32]


def files(part: str, skip: Sequence[str], *, of_root: bool) -> dict[str, int]:
    """Return the size of each data file of a part. More than MOST_FILES mean that some lack."""
    found = (
        (path, about.st_size)
        for path, about in _entries(part, frozenset(skip))
        if stat.S_ISREG(about.st_mode) and (of_root or about.st_uid) and path not in skip
        if not _OF_A_CLONE.search(path) and written.nature_of_file(path, path) == "data"
    )
    # The question is not signed, and must not help anybody to guess a file with a password.
    allowed = written.is_searched(os.path.realpath(part)) and not is_below(part, skip)
    return dict(islice(found, MOST_FILES + 1)) if allowed else {}


def _entries(part: str, skip: frozenset[str]) -> Iterator[tuple[str, os.stat_result]]:
    def enter(path: str, _: os.stat_result) -> bool:
        return not part.endswith("/") and path not in skip and not _OF_A_CLONE.search(path)

    if os.path.isfile(part):
        yield part, os.lstat(part)
    else:
        yield from written.walk(enter, top=part.rstrip("/"))
